//! Applies `EndHistory`, and numbers the commands after it.

use std::ops::Range;

use commitlog::position::LogId;
use proto::{QueueId, Timestamp, Topic};

use super::commands::EndHistory;
use crate::machine::base::{ApplyContext, Outcome, level};
use crate::machine::offsets;
use crate::machine::offsets::keys::RestorePoint;
use crate::machine::queues::keys::history::History;
use crate::machine::state::State;
use crate::machine::transactions::{EndTransaction, Resolver, Verdict};

/// A history's first id is its time in ms, shifted by this. No history uses ids that fast, so they
/// are above those of every earlier one, known or lost.
const ID_BITS_PER_MS: u32 = 19;
/// The year 2100. Ids stay within the 61 bits of a ticket.
const MAX_TIME: u64 = 4_102_444_800_000;
/// Ticket shifts: far from 0 in both directions, for offsets of 34 bits.
const SHIFTS: Range<u64> = 1 << 32..3 << 32;

impl State {
    /// Ends the history at a restore or a failover. The next entry with commands begins a new one.
    pub(crate) fn end_history(&mut self, at: ApplyContext, c: EndHistory) -> Outcome {
        // 1. Record the losses. A lost message must not make its resend look like a repeat.
        if !c.lost.is_empty() && self.core.level >= level::EXACT_KEYS {
            self.queues.key_windows.record_loss(at.stamp);
        }
        for range in c.lost {
            self.queues.mark_lost(&mut self.core, range);
        }
        self.roll_back_lost_transactions(at);

        // 2. The objects and the agreed limits are now inherited from the old history.
        self.tier_applier().end_history();
        self.catalog.inherit_limits(&mut self.core);

        // 3. Record the counters at the end. The new history must reuse no id of this one.
        let history = self.queues.histories.current.get_or_insert_default();
        history.began = None;
        history.next_id = at.delivery + 1;
        history.sends = self.queues.dedupe.counters().0;

        Outcome::Done
    }

    /// A commit of a lost half message would report success and deliver nothing.
    fn roll_back_lost_transactions(&mut self, at: ApplyContext) {
        let lost: Vec<u64> = self
            .transactions
            .iter()
            .filter(|(_, half)| self.queues.is_lost(half.position))
            .map(|(number, _)| number)
            .collect();

        // Only an administrator's verdict also ends a parked transaction.
        for transaction in lost {
            let rollback = EndTransaction {
                transaction,
                verdict: Verdict::Rollback,
                by: Resolver::Administrator,
            };
            self.transaction_applier().end_transaction(at, rollback);
        }
    }

    /// Called before each entry with commands. The restore itself cannot choose the ids, because it
    /// must write the same log on every replica.
    pub(crate) fn begin_history_if_ended(&mut self) {
        let has_ended = |history: &mut History| history.began.is_none();
        let Some(ended) = self.queues.histories.current.take_if(has_ended) else { return };

        // 1. The messages that are already in the queues keep the tickets of the old history.
        for id in self.catalog.topics.ids() {
            for (queue, head) in (0..).map(QueueId).zip(self.catalog.topics.get(id).heads()) {
                let queue_end = (id, queue, head.max);
                self.queues.histories.add_shift(
                    &mut self.core.batch,
                    queue_end,
                    ended.ticket_shift,
                );
            }
        }

        // 2. Derive the new ids and tickets from the log's time, which all replicas share.
        let first_id_by_time = self.core.stamp.0.min(MAX_TIME) << ID_BITS_PER_MS;
        let next_id = ended.next_id.max(first_id_by_time);
        let hash = u64::from(crc32fast::hash(&next_id.to_be_bytes()));
        let ticket_shift = SHIFTS.start + hash * ((SHIFTS.end - SHIFTS.start) >> u32::BITS);

        // 3. Skip the timer numbers that the lost history may have used, and begin.
        let skipped_timers = self.timers.skip_to(&mut self.core.batch, next_id);
        self.queues.histories.current = Some(History {
            began: Some(self.core.stamp.max(Timestamp(1))),
            next_id,
            ticket_shift,
            skipped_timers,
            ..ended
        });
        self.core.write_now = true;
    }

    /// Called for each membership entry. Only that of a restore or a failover opens a term: an
    /// elected leader begins with a blank entry.
    pub(crate) fn note_restore(&mut self, entry: LogId) {
        if self.applied.is_none_or(|before| before.term == entry.term) {
            return;
        }
        for id in self.catalog.topics.ids() {
            let topic = self.catalog.topics.get(id);
            for queue in (0..topic.readable()).map(QueueId) {
                let point = RestorePoint { end: topic.any_head(queue).max, time: self.core.stamp };
                offsets::keys::put(&mut self.core.batch, id, queue, point);
                self.restore_points.insert((id, queue), point);
            }
        }
    }

    /// `None` unless the queue was restored from a backup.
    pub fn restore_point(&self, topic: &Topic, queue: QueueId) -> Option<RestorePoint> {
        self.restore_points.get(&(self.catalog.topics.id(topic)?, queue)).copied()
    }
}

#[cfg(test)]
mod tests {
    use proto::QueueOffset;

    use super::*;
    use crate::machine::apply::script::{Script, delayed, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::retention::commands::RelocatedMessage;
    use crate::machine::retention::{Reference, Relocate};

    const QUEUE: QueueId = QueueId(0);

    fn restore(script: &mut Script, now: u64) {
        script.execute(Command::EndHistory(EndHistory::default()));
        script.at(now);
    }

    fn ticket(script: &Script, offset: u64) -> u64 {
        script.state.tickets(&topic(), QUEUE)(QueueOffset(offset))
    }

    fn named_by(script: &Script, ticket: u64) -> Vec<u64> {
        script.state.entries_of(ticket).into_iter().map(|(_, offset)| offset.0).collect()
    }

    #[test]
    fn two_restores_of_one_point_share_no_id_with_each_other_or_the_original() {
        let mut seen = std::collections::BTreeSet::new();
        for time in [None, Some(1_800_000_000_000), Some(1_800_000_000_001)] {
            let mut script = Script::with_messages(1);
            time.into_iter().for_each(|time| restore(&mut script, time));
            script.appends(0, &[message("new")]);
            assert!(seen.insert(ticket(&script, 1).to_string()));
            assert!(seen.insert(script.appends_half(message("half")).to_string()));
            assert!(seen.insert(script.pops_range(0..1)[0].delivery.to_string()));
            let timers = script.delayed(&[delayed(1_900_000_000_000, message("later"))]);
            assert!(seen.insert(format!("{timers:?}")));
        }
    }

    #[test]
    fn tickets_of_restored_messages_stay_valid() {
        let mut script = Script::with_messages(1);
        let mut kept = vec![ticket(&script, 0)];
        for offset in 1..4 {
            let lost = ticket(&script, offset);
            restore(&mut script, 1_800_000_000_000 + offset);
            script.appends(0, &[message("new")]);
            kept.push(ticket(&script, offset));
            assert!(named_by(&script, lost).is_empty());
        }
        let script = script.restarted();
        assert!(
            kept.into_iter()
                .map(|ticket| named_by(&script, ticket))
                .eq((0..4).map(|offset| [offset]))
        );
    }

    #[test]
    fn a_lost_message_stays_lost_when_it_is_relocated() {
        let mut script = Script::with_messages(1);
        let offset = QueueOffset(0);
        let entry = |script: &Script| script.state.entry(&topic(), QUEUE, offset).unwrap().unwrap();
        let from = entry(&script).position;
        let len = entry(&script).len;
        script.execute(Command::EndHistory(EndHistory { lost: vec![from..from + 1] }));
        let references = vec![Reference::Entry { topic: topic(), queue: QUEUE, offset }];
        let moved = RelocatedMessage { from, references, bytes: vec![0; len as usize].into() };
        script.execute(Command::Relocate(Relocate { messages: vec![moved] }));
        let to = entry(&script).position;
        assert!(to != from && script.restarted().state.queues.is_lost(to));
    }
}
