//! Detects a leader that is frozen or cut off, well before openraft's election timeout.
//!
//! Missing heartbeats alone do not show that: they also stop while the leader applies an entry or
//! waits for its disk. So a follower that misses one pings the leader, which responds without
//! either. Only if that times out too does the [`FailureDetector`] count the leader as gone.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::failure_detector::FailureDetector;
use crate::network::links::Links;
use crate::{NodeId, Timing};

/// The pause after a ping that failed.
const RETRY_DELAY: Duration = Duration::from_millis(50);

pub(crate) async fn run(detector: Arc<FailureDetector>, links: Arc<Links>, timing: Timing) {
    // Together: until a heartbeat is `election_min` overdue.
    let ping_after = timing.heartbeat * 3 / 2;
    let ping_timeout = timing.election_min - timing.heartbeat / 2;
    loop {
        let Some((leader, heard_at)) = detector.last_contact() else {
            sleep(ping_after).await;
            continue;
        };
        if Instant::now() < heard_at + ping_after {
            sleep_until(heard_at + ping_after).await;
            continue;
        }
        // Timed from now, so that a pause of this node does not count against the leader.
        let responded = timeout(ping_timeout, ping(&links, leader)).await.is_ok();
        detector.record_ping(heard_at, responded);
    }
}

/// Returns once `leader` has responded.
async fn ping(links: &Links, leader: NodeId) {
    loop {
        if let Some(link) = links.latest(leader)
            && link.ping().await
        {
            return;
        }
        sleep(RETRY_DELAY).await;
    }
}
