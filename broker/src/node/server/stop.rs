//! The graceful stop of a broker.
//!
//! 1. Register the last topic changes, and transfer leadership.
//! 2. Keep forwarding while balancers, clients and other nodes learn of it.
//! 3. Release the clients: end polls and streams, and close their connections.
//! 4. Close the log and the state.
//!
//! Some balancers cut or strand the connections of a node that fails their check. Their check asks
//! for a *handover*, which brings step 3 forward and responds only after it.

use std::sync::Weak;
use std::time::{Duration, Instant};

use gateway_core::supervisor::{self, Readiness};
use proto::ErrorChain;
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};
use tracing::{info, warn};

use super::Server;
use super::access_point::AccessPoint;
use crate::node::backup;
use crate::operations::Broker;
use crate::store;

/// Timeout of a leadership transfer, after which the other nodes hold an election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for draining and closing the log.
const LOG_CLOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for aborted calls to release the state store.
const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time for other nodes to learn of the new leader, and for that to learn of this node's clients.
const MIN_FORWARDING: Duration = Duration::from_millis(500);
/// A handover responds by then, even if connections are left.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(600);
/// The ports ignore connections for this long. A client repeats its attempt after a second, and
/// must then reach the next holder of the address, or be refused.
const SILENCE: Duration = Duration::from_millis(950);

impl Server {
    /// Stops gracefully, in the order that the module documentation gives. Every wait has a
    /// timeout.
    pub async fn stop(self) {
        let AccessPoint { broker, gateway, endpoints, mut registration, .. } = self.node;
        let mut serving = self.serving.task;
        let mut tasks = self._tasks;
        let reporters = self.reporters;
        let started = Instant::now();
        let was_ready = endpoints.readiness() == Readiness::Ready;
        info!("stopping");
        reporters.flush(&broker).await;
        broker.traffic.record_traffic().await;
        backup::task::flush(&broker).await;
        // Only now, because a balancer gives a node that is not ready a few seconds.
        endpoints.stop();
        let transferred = transfer_leadership(&broker).await;
        drop(reporters);
        registration.name_servers = broker.replica.name_servers.current();
        registration.unregister().await;

        let is_forwarding = transferred || !broker.role().borrow().is_leader();
        let forward_for = if is_forwarding { self.shutdown.forward_for } else { Duration::ZERO };
        let forward_until = tokio::time::Instant::now() + forward_for;
        sleep(forward_for.min(MIN_FORWARDING)).await;
        let mut requested = endpoints.handover.requested.subscribe();
        let is_handover =
            timeout_at(forward_until, requested.wait_for(|is_requested| *is_requested))
                .await
                .is_ok();
        if is_forwarding && !is_handover {
            let is_in_use = || gateway.classic_connections() > 0;
            await_route_refresh(&broker, &self.last_led, self.shutdown.route_refresh, is_in_use)
                .await;
        }

        // The server may already have ended.
        let _ = self.serving.stop.send(());
        let mut ports = self.silent_ports.filter(|_| is_handover);
        let silent_since = tokio::time::Instant::now();
        if let Some(ports) = &mut ports {
            info!("handing clients over");
            if let Err(error) = ports.ignore_connections().await {
                warn!(error = %ErrorChain(&error), "failed to hold back new connections; their first requests may fail");
            }
        }
        gateway.close();
        broker.replica.end_waits();
        while is_handover && !serving.is_finished() && silent_since.elapsed() < HANDOVER_TIMEOUT {
            sleep(POLL_INTERVAL).await;
        }
        endpoints.handover.done.send_replace(true);
        if ports.is_some() {
            sleep_until(silent_since + SILENCE).await;
        }
        drop(ports);
        if timeout(self.shutdown.finish_within, &mut serving).await.is_err() {
            info!(waited = ?self.shutdown.finish_within, "closing connections with calls in progress");
            serving.abort();
        }
        // A balancer must see this process fail, or it would send clients to the next one too early.
        sleep_until(forward_until).await;

        // Only now, because the loss of a majority shows after a moment.
        if was_ready && is_forwarding && endpoints.has_leader() {
            supervisor::record_ready_stop();
        }

        self.log.mute_library(raft::CONSENSUS_LIBRARY);
        if timeout(LOG_CLOSE_TIMEOUT, broker.replica.group.shutdown()).await.is_err() {
            warn!(waited = ?LOG_CLOSE_TIMEOUT, "the log did not close in time; the next start checks it");
        }
        self.leadership.abort();
        if let Err(error) = broker.view().flush() {
            warn!(error = %ErrorChain(&error), "state not flushed; the next start replays more");
        }
        drop((broker, gateway, endpoints, registration));
        tasks.shutdown().await;
        closed(&self.store).await;
        info!(took = ?started.elapsed(), "stopped");
    }
}

/// Without a shared address, routes name the leader, and classic clients keep them for a while.
/// The wait ends early if no such client is left, or no leader to forward to.
async fn await_route_refresh(
    broker: &Broker,
    last_led: &watch::Receiver<Option<Instant>>,
    route_refresh: Duration,
    is_in_use: impl Fn() -> bool,
) {
    let remaining = last_led.borrow().map(|at| route_refresh.saturating_sub(at.elapsed()));
    let has_quorum = || !broker.replica.group.health().borrow().quorum_lost;
    let Some(remaining) = remaining.filter(|remaining| !remaining.is_zero() && is_in_use()) else {
        return;
    };
    info!(?remaining, "forwarding until classic clients have refreshed their routes");
    let deadline = Instant::now() + remaining;
    while is_in_use() && has_quorum() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

/// Records when this node was last the leader. Runs until consensus stops.
pub(super) async fn record_last_led(
    mut role: watch::Receiver<raft::Role>,
    last_led: watch::Sender<Option<Instant>>,
) {
    while role.wait_for(raft::Role::is_leader).await.is_ok()
        && role.wait_for(|role| !role.is_leader()).await.is_ok()
    {
        last_led.send_replace(Some(Instant::now()));
    }
}

/// Waits until the last user of the store is gone, so that it can be opened again.
async fn closed(store: &Weak<store::Rocks>) {
    let start = Instant::now();
    while store.strong_count() > 0 && start.elapsed() < STORE_CLOSE_TIMEOUT {
        sleep(POLL_INTERVAL).await;
    }
    if store.strong_count() > 0 {
        warn!(waited = ?STORE_CLOSE_TIMEOUT, "the state is still in use");
    }
}

/// Transfers leadership. Returns true if another node is the leader now.
async fn transfer_leadership(broker: &Broker) -> bool {
    if !broker.role().borrow().is_leader() || broker.replica.group.status().members.len() < 2 {
        return false;
    }
    match timeout(TRANSFER_TIMEOUT, broker.replica.group.transfer_leader(None)).await {
        Ok(Ok(leader)) => {
            info!(%leader, "leadership transferred");
            true
        }
        Ok(Err(error)) => {
            warn!(error = %ErrorChain(&error), "failed to transfer leadership");
            false
        }
        Err(_) => {
            warn!(waited = ?TRANSFER_TIMEOUT, "leadership transfer timed out");
            false
        }
    }
}
