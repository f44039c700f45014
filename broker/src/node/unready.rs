//! Releases the clients of a node that has lost its broker group.
//!
//! A balancer sends such a node no new connections, but most leave the open ones alone. Their
//! clients would stay with a node that cannot serve them.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use gateway_core::http_endpoints::HttpEndpoints;
use gateway_core::{Directory, Gateway, RemoteDirectory};
use proto::BrokerName;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::endpoints::NodeEndpoints;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an election with the default timeouts, and than a balancer takes to notice.
const RELEASE_AFTER: Duration = Duration::from_secs(7);
/// NameServers go on naming a leader for up to this long after it has died.
const STALE_LEADER_TIME: Duration = Duration::from_secs(17);
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) struct ThisNode {
    pub(super) group: BrokerName,
    pub(super) id: u64,
    pub(super) name_servers: watch::Receiver<Vec<String>>,
}

/// Runs until the node stops. One that has not been ready yet is left alone: no balancer sends it
/// clients.
pub(super) async fn run(
    node: ThisNode,
    endpoints: Arc<NodeEndpoints>,
    gateway: Gateway,
    directory: Arc<RemoteDirectory>,
) {
    let mut last_ready = None;
    let mut next_check = Instant::now();
    while !endpoints.is_stopping() {
        match (endpoints.not_ready(), last_ready) {
            (None, _) => {
                last_ready = Some(Instant::now());
                next_check = Instant::now() + RELEASE_AFTER;
            }
            (Some(reason), Some(last_ready)) if next_check <= Instant::now() => {
                next_check = Instant::now() + RELEASE_AFTER;
                if !is_group_down(&directory, &node, last_ready.elapsed()).await {
                    warn!(
                        reason,
                        "not ready; closing client connections, so that clients find another replica"
                    );
                    gateway.release_clients();
                }
            }
            (Some(_), _) => {}
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether no replica can serve, so that clients gain nothing by leaving. False if that is unknown.
async fn is_group_down(directory: &RemoteDirectory, node: &ThisNode, unready: Duration) -> bool {
    if directory.is_known_leaderless(&node.group) {
        return true;
    }
    let Some(view) = directory.group(&node.group) else { return false };
    if view.leader_id == Some(node.id) {
        // A NameServer that can be reached would have named a successor.
        let name_servers = node.name_servers.borrow().clone();
        let probes = join_all(name_servers.iter().map(|address| probe(address))).await;
        return probes.iter().any(Result::is_ok);
    }
    let Some(leader) = view.leader.as_ref().filter(|_| unready < STALE_LEADER_TIME) else {
        return false;
    };
    probe(leader).await.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

async fn probe(address: &str) -> io::Result<()> {
    timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await?.map(drop)
}
