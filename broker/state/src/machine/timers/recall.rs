//! Applies `Recall`: cancels a delayed message.

use super::{TimerApplier, commands::Recall, keys, state::RecallLookup};
use crate::machine::base::{
    ApplyContext, Core, Outcome, RecallOutcome, Rejection, TimerId, level, limits,
};
use crate::store::{self, TopicId};

/// Expired recall records that a flush deletes, plus one for each that may have been added since
/// the last, so that they never accumulate.
const DELETED_PER_FLUSH: usize = 4096;

/// Called before each flush. The scan steps over the records that were deleted before, which would
/// be too slow for every recall.
pub(crate) fn delete_expired_recalls(core: &mut Core) -> Result<(), store::Error> {
    let known_from = core.stamp.minus(limits::RECALL_WINDOW);
    let most = DELETED_PER_FLUSH + core.unflushed.work;
    for old in keys::recalled::due_before(&*core.kv, known_from, most)? {
        keys::recalled::delete(&mut core.batch, old);
    }
    Ok(())
}

impl TimerApplier<'_> {
    pub(crate) fn recall(&mut self, at: ApplyContext, c: &Recall) -> Result<Outcome, store::Error> {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };

        let lookup = self.timers.recall(&*self.core.kv, &mut self.core.batch, c.timer, topic)?;
        let outcome = match lookup {
            RecallLookup::Recalled(timer) => {
                self.queues.retained.release(topic, timer.position, timer.len.into());

                // A corrected message may now take the deduplication key of this one.
                if self.core.level >= level::EXACT_KEYS {
                    self.queues.key_windows.record_recall(topic, c.timer, at.stamp);
                }
                RecallOutcome::Done
            }
            RecallLookup::OtherTopic => RecallOutcome::Unknown,
            RecallLookup::NotPending => self.outcome_without_timer(at, topic, c.timer)?,
        };

        Ok(Outcome::Recalled(outcome))
    }

    /// The outcome of a recall whose timer is not pending. It is `Unknown` unless the state proves
    /// that the message was recalled or delivered.
    fn outcome_without_timer(
        &self,
        at: ApplyContext,
        topic: TopicId,
        timer: TimerId,
    ) -> Result<RecallOutcome, store::Error> {
        // An expired record must give the same outcome whether or not it has been deleted yet.
        if timer.due < at.stamp.minus(limits::RECALL_WINDOW) {
            return Ok(RecallOutcome::Unknown);
        }

        // A repeated recall succeeds again, but only in the timer's own topic.
        if let Some(recalled_in) = self.timers.recalled(&*self.core.kv, timer)? {
            return Ok(if recalled_in == topic {
                RecallOutcome::Done
            } else {
                RecallOutcome::Unknown
            });
        }

        // A restore skips the numbers that the lost history may have used.
        let history = self.queues.history();
        if history.is_some_and(|history| history.skipped_timers.contains(&timer.number)) {
            return Ok(RecallOutcome::Unknown);
        }

        let has_fired = timer.due <= at.stamp && self.timers.was_set(timer.number);
        Ok(if has_fired { RecallOutcome::Delivered } else { RecallOutcome::Unknown })
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset, Timestamp};

    use super::*;
    use crate::machine::apply::script::{Script, config, delayed, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::TimerId;
    use crate::store::{Family, Kv as _};

    const DAY: u64 = 24 * 60 * 60 * 1000;

    fn queue_len(script: &Script) -> usize {
        script.state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap().len()
    }

    #[test]
    fn a_recalled_message_never_appears() {
        let mut script = Script::with_queues(1);
        script.delays(&[delayed(500, message("m")), delayed(500, message("n"))]);
        assert_eq!(script.recalls(500, 0), RecallOutcome::Done);
        assert_eq!(script.recalls(500, 0), RecallOutcome::Done, "again");
        assert_eq!(script.at(900).fires(9), [500]);
        let mut script = script.restarted();
        assert_eq!(queue_len(&script), 1);
        assert_eq!(script.recalls(500, 0), RecallOutcome::Done, "after its time");
        assert_eq!(script.recalls(500, 1), RecallOutcome::Delivered);
    }

    #[test]
    fn a_message_that_is_due_is_recalled_until_it_fires() {
        let mut script = Script::with_queues(1);
        script.delays(&[delayed(500, message("m"))]);
        assert_eq!(script.at(600).recalls(500, 0), RecallOutcome::Done);
        assert!(script.fires(9).is_empty());
        assert_eq!(queue_len(&script), 0);
    }

    #[test]
    fn what_never_was_is_unknown() {
        let mut script = Script::with_queues(1);
        script.execute(put_topic("others", config(1, 1)));
        script.delays(&[delayed(500, message("m"))]);
        assert_eq!(script.recalls(500, 1), RecallOutcome::Unknown, "no such number");
        assert_eq!(script.recalls(501, 0), RecallOutcome::Unknown, "another time");
        let other = "others".parse().unwrap();
        let timer = TimerId { due: Timestamp(500), number: 0 };
        let foreign = Command::Recall(Recall { topic: other, timer });
        assert_eq!(script.execute(foreign), Outcome::Recalled(RecallOutcome::Unknown));
        assert_eq!(script.at(500).fires(9), [500], "none of them did anything");
        let nowhere = Recall { topic: "nowhere".parse().unwrap(), timer };
        let rejected = Outcome::Rejected(Rejection::TopicNotFound);
        assert_eq!(script.execute(Command::Recall(nowhere)), rejected);
    }

    #[test]
    fn a_day_after_its_time_nobody_remembers() {
        let mut script = Script::with_queues(1);
        script.delays(&[delayed(500, message("m")), delayed(500, message("n"))]);
        script.recalls(500, 0);
        script.at(500).fires(9);
        assert_eq!(script.at(500 + DAY).recalls(500, 0), RecallOutcome::Done);
        assert_eq!(script.recalls(500, 1), RecallOutcome::Delivered);
        assert_eq!(script.at(501 + DAY).recalls(500, 0), RecallOutcome::Unknown);
        assert_eq!(script.recalls(500, 1), RecallOutcome::Unknown);
        // A flush deletes expired records from the store.
        script.state.flush().unwrap();
        let id = TimerId { due: Timestamp(500), number: 0 };
        let kv = script.kv();
        assert_eq!(keys::recalled::get(&*kv, id).unwrap(), None);
        assert!(kv.get(Family::State, &[0x19]).unwrap().is_some());
    }
}
