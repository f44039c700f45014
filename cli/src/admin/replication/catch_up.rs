//! Waits for a replica to catch up, with a progress bar.

use std::time::Duration;

use anyhow::{Result, bail};
use indicatif::{ProgressBar, ProgressStyle};
use proto::{BrokerName, admin::PeerStatus};
use tokio::time::{Instant, sleep};

use super::raft_status;
use crate::{admin::session::Session, failure::Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns once the replica has caught up. Keeps waiting while the group has no leader.
pub(super) async fn wait(
    session: &Session,
    broker: &BrokerName,
    node: u64,
    deadline: Instant,
) -> Result<()> {
    let mut bar = None;
    loop {
        let seen = match raft_status::fetch(session, broker).await {
            Ok(status) => {
                let Some(peer) = status.members.into_iter().find(|peer| is_node(peer, node)) else {
                    bail!(Failure::Rejected(format!("node {node} is not a member of {broker}")));
                };
                Some(peer)
            }
            Err(failure @ Failure::Rejected(_)) => bail!(failure),
            Err(Failure::NotDone(_) | Failure::Unknown(_) | Failure::Partial(_)) => None,
        };
        if let Some(peer) = &seen {
            if peer.connected && peer.eta_ms == Some(0) {
                return Ok(());
            }
            show(bar.get_or_insert_with(|| new_bar(node, peer)), peer);
        }

        if Instant::now() >= deadline {
            let lag = seen.and_then(|peer| peer.lag_bytes);
            let lag = lag.map_or("an unknown number of".to_owned(), |lag| lag.to_string());
            bail!(Failure::NotDone(format!("node {node} still lags by {lag} bytes")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn is_node(peer: &PeerStatus, node_id: u64) -> bool {
    peer.node.as_ref().is_some_and(|node| node.node_id == node_id)
}

/// The bar is drawn only on a terminal.
fn new_bar(node: u64, peer: &PeerStatus) -> ProgressBar {
    let style = ProgressStyle::with_template("{prefix} [{bar:30}] {bytes}/{total_bytes} {msg}")
        .expect("the template is constant");
    let bar = ProgressBar::new(peer.lag_bytes.unwrap_or(0));
    bar.with_style(style.progress_chars("=> ")).with_prefix(format!("node {node}"))
}

fn show(bar: &ProgressBar, peer: &PeerStatus) {
    // A snapshot transfer precedes log replication.
    if let Some(snapshot) = &peer.snapshot {
        bar.set_length(snapshot.total_bytes);
        bar.set_position(snapshot.sent_bytes);
        bar.set_message(raft_status::snapshot(snapshot));
        return;
    }
    let lag = peer.lag_bytes.unwrap_or(0);
    let total = bar.length().unwrap_or(0).max(lag);
    bar.set_length(total);
    bar.set_position(total - lag);
    let rate = indicatif::BinaryBytes(peer.bytes_per_second);
    let eta = peer.eta_ms.map_or("unknown".to_owned(), |ms| format!("{} s", ms.div_ceil(1000)));
    let state = if peer.connected { String::new() } else { ", not connected".to_owned() };
    bar.set_message(format!("{rate}/s, left: {eta}{state}"));
}
