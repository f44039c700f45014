//! Passes the measured round trips to the batcher, and checks the timeouts against them.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use super::shared::Shared;
use crate::Timing;
use crate::consensus::machine::RaftNode;
use crate::network::round_trips::{self, PING_INTERVAL};

/// A round trip must be too long for this time before the first warning.
const WARNING_DELAY: Duration = Duration::from_secs(3);
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Calls `on_update` with the round trip to the nearest quorum. Runs until dropped.
pub(crate) async fn run(shared: Shared, raft: RaftNode, on_update: impl Fn(Duration)) {
    let mut changed = shared.presence.changed();
    let mut warn_at = BTreeMap::new();
    loop {
        let peers = shared.presence.round_trips();
        let members = raft.server_metrics().borrow_watched().membership_config.clone();
        on_update(round_trips::to_quorum(members.membership(), shared.local.node, &peers));
        let mut peers = shared.presence.round_trips_in_region();
        peers.retain(|(_, round_trip)| !fits(&shared.config.timing, *round_trip));
        warn_at.retain(|node, _| peers.iter().any(|(peer, _)| peer == node));
        for (peer, round_trip) in peers {
            let due = warn_at.entry(peer).or_insert(Instant::now() + WARNING_DELAY);
            if *due <= Instant::now() {
                *due += WARNING_INTERVAL;
                let ms = round_trip.as_millis().next_multiple_of(10);
                tracing::warn!(
                    %peer, ?round_trip,
                    "the Raft timeouts are too short for the round trip to a peer, so sends or \
                     elections may fail; on every replica, set raft.heartbeat_interval={}ms, \
                     raft.election_timeout_min={}ms and raft.election_timeout_max={}ms",
                    2 * ms, 6 * ms, 10 * ms
                );
            }
        }
        // The sender lives in `shared`.
        let _ = timeout(PING_INTERVAL, changed.changed()).await;
    }
}

/// openraft ignores a heartbeat's response that takes longer than the interval. An election takes
/// three round trips: pre-vote, vote and the first append.
fn fits(timing: &Timing, round_trip: Duration) -> bool {
    round_trip * 3 / 2 <= timing.heartbeat && round_trip * 4 <= timing.election_min
}
