//! Applies `Recall`: cancels a delayed message.

use super::{TimerApplier, commands::Recall, keys, state::RecallLookup};
use crate::machine::base::{ApplyContext, Core, Outcome, RecallOutcome, Rejection, level, limits};
use crate::store;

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
        let known_from = at.stamp.minus(limits::RECALL_WINDOW);
        let timer = c.timer;
        let outcome =
            match self.timers.recall(&*self.core.kv, &mut self.core.batch, timer, topic)? {
                RecallLookup::Recalled(timer) => {
                    self.queues.retained.release(topic, timer.position, timer.len.into());
                    if self.core.level >= level::EXACT_KEYS {
                        self.queues.key_windows.record_recall(topic, c.timer, at.stamp);
                    }
                    RecallOutcome::Done
                }
                RecallLookup::OtherTopic => RecallOutcome::Unknown,
                // An expired record must give the same outcome whether or not it has been deleted yet.
                RecallLookup::NotPending if timer.due < known_from => RecallOutcome::Unknown,
                RecallLookup::NotPending => match self.timers.recalled(&*self.core.kv, timer)? {
                    Some(of) if of == topic => RecallOutcome::Done,
                    Some(_) => RecallOutcome::Unknown,
                    None if self
                        .queues
                        .history()
                        .is_some_and(|it| it.skipped_timers.contains(&timer.number)) =>
                    {
                        RecallOutcome::Unknown
                    }
                    None if timer.due <= at.stamp && self.timers.was_set(timer.number) => {
                        RecallOutcome::Delivered
                    }
                    None => RecallOutcome::Unknown,
                },
            };
        Ok(Outcome::Recalled(outcome))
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
