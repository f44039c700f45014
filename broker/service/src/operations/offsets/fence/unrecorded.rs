//! Infers the forks that have no record: those from below feature level 10, and expired ones.
//!
//! Nobody has recorded which readers passed such a fork. So it counts only while sending a reader
//! back repeats little: until the consumer group has committed beyond it, or for a short time.

use std::time::Duration;

use proto::{QueueOffset, Timestamp};

use super::Claim;
use crate::machine::offsets::forks::{Fork, ForkCause};
use crate::machine::{RestorePoint, State};
use crate::operations::offsets::OffsetOps;
use crate::replica::Error;

/// How long after a queue's first new message a fork counts for a reader that is not on its record.
const RECENT_FORK_WINDOW: Duration = Duration::from_mins(10);

impl OffsetOps {
    pub(super) fn unrecorded_fork(&self, claim: &Claim<'_>) -> Result<Option<Fork>, Error> {
        let is_recorded = self.view.read(|state| {
            state.forks.last_restore() >= last_restore(state, claim).map(|point| point.time)
        });
        if !is_recorded && let Some(restore) = self.unpassed_restore(claim)? {
            return Ok(Some(restore));
        }

        self.unpassed_deletion(claim)
    }

    /// The last restore, unless the consumer group as a whole has gone beyond it.
    pub(super) fn unpassed_restore(&self, claim: &Claim<'_>) -> Result<Option<Fork>, Error> {
        let Some(point) = self.view.read(|state| last_restore(state, claim)) else {
            return Ok(None);
        };
        let ends = self.view.read(|state| unpassed_ends(state, claim, point.end));
        let since = self.view.read(|state| state.subscribed_since(claim.group, claim.topic));

        for common_end in ends.unwrap_or_default() {
            let counts = match since {
                Some(since) => since < point.time,
                None => self.is_recent(claim, common_end)?,
            };
            if counts {
                let cause = ForkCause::Restore;
                return Ok(Some(Fork { cause, time: point.time, common_end, other_end: None }));
            }
        }
        Ok(None)
    }

    /// Finds one only on a follower whose leader, of 0.1.5, has not raised the feature level yet.
    fn unpassed_deletion(&self, claim: &Claim<'_>) -> Result<Option<Fork>, Error> {
        let common_end = QueueOffset(0);
        let is_unpassed = self.view.read(|state| {
            state.has_unrecorded_deletion(claim.topic)
                && unpassed_ends(state, claim, common_end).is_some()
        });
        let counts = is_unpassed && self.is_recent(claim, common_end)?;

        // Any admission to the new topic is later than the deletion.
        let time = Timestamp(0);
        Ok(counts.then_some(Fork { cause: ForkCause::Deletion, time, common_end, other_end: None }))
    }

    pub(super) fn is_recent(
        &self,
        claim: &Claim<'_>,
        first_new: QueueOffset,
    ) -> Result<bool, Error> {
        let stored = self.view.entry_time(claim.topic, claim.queue, first_new)?;
        Ok(stored.is_none_or(|time| self.view.now() < time.plus(RECENT_FORK_WINDOW)))
    }
}

/// The ends of the histories up to `last`, if neither the consumer group nor retention has passed that.
fn unpassed_ends(state: &State, claim: &Claim<'_>, last: QueueOffset) -> Option<Vec<QueueOffset>> {
    let next = state.progress(claim.group, claim.topic, claim.queue)?.next;
    if next > last {
        return None;
    }

    let topic = state.catalog.topics.id(claim.topic)?;
    let earlier = state.queues.history_ends(topic, claim.queue, next..last);
    Some(earlier.map(|(end, _)| end).chain([last]).collect())
}

/// Its time is the first of the new history, because other broker groups share the subscriptions of
/// the lost one.
fn last_restore(state: &State, claim: &Claim<'_>) -> Option<RestorePoint> {
    let stored = state.restore_point(claim.topic, claim.queue);
    let Some(began) = state.queues.history().and_then(|history| history.began) else {
        return stored.map(|point| RestorePoint { time: Timestamp(point.time.0 + 1), ..point });
    };

    // A queue that is created soon after the restore may have existed in the lost history.
    let empty = (state.log_time() < began.plus(RECENT_FORK_WINDOW)).then_some(QueueOffset(0));
    Some(RestorePoint { end: stored.map(|point| point.end).or(empty)?, time: began })
}
