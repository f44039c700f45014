//! Cancels delayed messages by message id, for the property `TIMER_DEL_UNIQKEY`.

use std::time::{Duration, Instant};

use proto::RecallHandle;
use proto::encoded_message::borrowed::BorrowedMessage;

use super::TimerOps;
use crate::machine::TimerId;
use crate::operations::messages::id_hash;
use crate::replica::Error;
use crate::replica::error::store;

/// RocketMQ matches the timers of one slot of its wheel, which is a second wide.
const TOLERANCE: Duration = Duration::from_secs(1);
/// Maximum timers scanned per lock of the state.
const MAX_SCANNED: usize = 4096;

impl TimerOps {
    /// Recalls the timers that have the handle's topic and message id, and about its time. Succeeds
    /// if there are none.
    pub(super) async fn cancel_timers(
        &self,
        handle: &RecallHandle,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.catch_up(deadline).await?;
        let id = handle.message_id.as_str();
        let has_id = |message: &BorrowedMessage<'_>| message.message_id() == id.as_bytes();
        let until = handle.due.plus(TOLERANCE);
        let mut next = Some(TimerId { due: handle.due.minus(TOLERANCE), number: 0 });
        while let Some(from) = next {
            if Instant::now() >= deadline {
                return Err(Error::Unknown);
            }
            let page = self.view.read(|state| {
                state.timers_with_key(&handle.topic, id_hash(id), from, until, MAX_SCANNED)
            });
            let page = page.map_err(|error| store(&error))?;
            for pending in page.timers {
                let TimerId { due, number } = pending.timer;
                if self.view.inspect(pending.position, pending.len, has_id)? {
                    let found = RecallHandle { due, number, ..handle.clone() };
                    self.recall_timer(&found, deadline).await?;
                }
            }
            next = page.next;
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
