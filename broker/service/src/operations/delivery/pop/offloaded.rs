//! Receive calls that meet offloaded messages. Those are fetched before they are proposed, so that
//! a store that fails uses up no attempt.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::select_ok;
use tokio::time::{sleep_until, timeout_at};

use crate::machine::{Granted, QueueEntry};
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::misses::Misses;
use crate::operations::messages::{PROPOSAL_RESERVE, ReceiveRequest};
use crate::replica::Error;
use crate::tier::Block;

/// How long a call waits for the store even if its polling time has elapsed.
const MIN_WAIT: Duration = Duration::from_secs(2);
/// The queues are scanned again after this long, for redeliveries that have become due.
const RESCAN_INTERVAL: Duration = Duration::from_millis(500);

/// One receive call's wait for the store.
#[derive(Debug, Default)]
pub(super) struct TierWait {
    since: Option<Instant>,
    error: Option<Error>,
    /// Keeps the fetched block cached for the next scan.
    _held: Option<Arc<Block>>,
}

impl DeliveryOps {
    /// Waits until a missed block is cached, or other messages may be available. False if the call
    /// must end without messages.
    pub(super) async fn await_offloaded(
        &self,
        poll: &ReceiveRequest,
        misses: &Misses,
        wait: &mut TierWait,
        woken: impl Future,
    ) -> Result<bool, Error> {
        let keys = misses.all();
        let now = Instant::now();
        if keys.is_empty() {
            let _ = timeout_at(poll.wait_until.min(now + RESCAN_INTERVAL).into(), woken).await;
            return Ok(Instant::now() < poll.wait_until);
        }
        let since = *wait.since.get_or_insert(now);
        let last = poll.deadline.checked_sub(PROPOSAL_RESERVE).unwrap_or(now);
        let end = poll.wait_until.max(since + MIN_WAIT).min(last);
        if now >= end {
            let tier = self.view.tier.as_ref().filter(|_| now >= since + RESCAN_INTERVAL);
            let timed_out = || tier.map(|tier| tier.read_timed_out().into());
            return wait.error.take().or_else(timed_out).map_or(Ok(false), Err);
        }
        let until = end.min(now + RESCAN_INTERVAL).into();
        let untried = misses.lock().keys.clone();
        let fetch = async {
            match select_ok(keys.into_iter().map(|key| self.view.fetch(key, poll.deadline))).await {
                Ok((block, _)) => {
                    wait._held = block;
                    wait.error = None;
                }
                Err(error) => {
                    wait.error = Some(error);

                    // After a new failure, the next scan passes those messages and may find others.
                    if !untried.iter().any(|key| self.view.is_failing(*key)) {
                        sleep_until(until).await;
                    }
                }
            }
        };
        tokio::select! {
            () = fetch => {}
            _ = timeout_at(until, woken) => {}
        }
        misses.lock().has_failed = wait.error.is_some() || since.elapsed() >= MIN_WAIT / 2;
        Ok(true)
    }

    /// Fills in the positions and sizes that the state machine does not know. Returns the blocks,
    /// which stay cached while they are held.
    pub(super) async fn locate_offloaded(
        &self,
        poll: &ReceiveRequest,
        granted: &mut [Granted],
    ) -> Result<Vec<Arc<Block>>, Error> {
        let mut blocks = Vec::new();
        for granted in granted {
            if granted.position == QueueEntry::OFFLOADED {
                let read = || self.view.cached_block(&poll.topic, granted.queue, granted.offset);
                if let Some(block) = self.view.fetching(poll.deadline, read).await? {
                    QueueEntry { position: granted.position, len: granted.len, .. } =
                        block.from(granted.offset)[0].0;
                    blocks.push(block);
                }
            }
        }
        Ok(blocks)
    }
}
