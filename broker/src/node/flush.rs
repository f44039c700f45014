//! Flushes the state when the amount of changes would not: after a replay, and on a quiet broker.

use std::sync::Arc;
use std::time::Duration;

use proto::ErrorChain;
use tokio::time::sleep;
use tracing::warn;

use crate::operations::Broker;

const REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between checks of the age of the changes. Applying does not check it, since the replay
/// of a quiet month would then flush thousands of times.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failed flush.
const RETRY_INTERVAL: Duration = Duration::from_mins(1);

/// Runs until dropped. `replayed_from` is the last entry that the store had at the start.
pub(super) async fn run(broker: Arc<Broker>, replayed_from: u64) {
    let group = &broker.replica.group;
    // Another crash would otherwise have to repeat the replay.
    if let Some(end) = group.status().last.filter(|end| end.0 > replayed_from) {
        while group.status().applied < Some(end) {
            sleep(REPLAY_POLL_INTERVAL).await;
        }
        if let Err(error) = broker.view().flush_soon() {
            warn!(error = %ErrorChain(&error), "state not flushed; the next start replays more");
        }
    }
    loop {
        sleep(CHECK_INTERVAL).await;
        if let Err(error) = broker.view().flush_if_old() {
            warn!(error = %ErrorChain(&error), "state not flushed; the next start replays more");
            sleep(RETRY_INTERVAL).await;
        }
    }
}
