//! A node without data before and during a restore. An unreachable peer may have newer data than
//! any backup, so the nodes first tell each other that they are empty.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::serving::serve;
use super::shared::Shared;
use crate::bootstrap::adoption::Adoption;
use crate::bootstrap::decision::format_peers;
use crate::bootstrap::join::log_periodically;
use crate::bootstrap::node_id::ask_peers;
use crate::{Config, Error, NodeId, Runtimes};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long open connections get to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Responds to other empty nodes on the Raft port. It takes part in no bootstrap.
#[derive(Debug)]
pub struct EmptyNode {
    config: Arc<Config>,
    stop: watch::Sender<bool>,
    serving: JoinSet<()>,
}

impl EmptyNode {
    /// # Errors
    /// The configuration or the port cannot be used.
    pub async fn listen(config: &Config) -> Result<EmptyNode, Error> {
        let addr = config.validate()?.to_owned();
        let listening = config.platform.listen(&addr).await;
        let port = listening.map_err(|source| Error::Listen { addr, source })?;
        let shared = Shared::new(config.clone(), None, Runtimes::current(), Handle::current());
        shared.local.awaits_restore.store(true, Ordering::Relaxed);
        let adoption =
            Adoption::new(shared.local.clone(), config.data_dir.clone(), shared.failure.clone());
        let serving = JoinSet::from_iter([serve(&shared, port, Arc::new(adoption))]);
        Ok(EmptyNode { config: shared.config, stop: shared.stop, serving })
    }

    /// Waits until every peer but the `lost` ones is empty or newly restored. Returns `false` as
    /// soon as one has data. [`Config::startup`] and the log report the wait, with `remedy`.
    pub async fn are_peers_empty(&self, lost: &[NodeId], remedy: &str) -> bool {
        let mut unknown = self.config.peers.clone();
        let mut last_logged = None;
        unknown.retain(|node, _| *node != self.config.node_id && !lost.contains(node));
        loop {
            let peers = format_peers(&unknown);
            let status =
                format!("waiting for {peers}, which may have newer data than the backup; {remedy}");
            let _waiting = self.config.startup.wait_for(&status);
            let before = unknown.len();
            for (addr, reply) in ask_peers(&self.config).await {
                if reply.from.formed && !reply.newly_restored {
                    return false;
                }
                unknown.retain(|_, other| *other != addr);
            }
            if unknown.is_empty() {
                return true;
            }
            if unknown.len() == before {
                log_periodically(&mut last_logged, || tracing::warn!("{status}"));
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Frees the port.
    pub async fn close(mut self) {
        self.stop.send_replace(true);
        drop(timeout(CLOSE_TIMEOUT, self.serving.join_next()).await);
        self.serving.shutdown().await;
    }
}
