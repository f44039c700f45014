//! Applies `EndTransaction`: enqueues or drops the half message.

use commitlog::Bug;

use super::commands::{EndTransaction, Resolver, Verdict};
use super::keys::half::Half;
use super::keys::resolution::Resolution;
use super::{TransactionApplier, keys};
use crate::machine::base::trace::Kind;
use crate::machine::base::{ApplyContext, Effect, Location, Outcome, Rejection};
use crate::machine::queues::{Entry, KeyIndexEntry};

impl TransactionApplier<'_> {
    pub(crate) fn end_transaction(&mut self, at: ApplyContext, c: EndTransaction) -> Outcome {
        let half = match self.resolve(at, c) {
            Ok(half) => half,
            Err(outcome) => return outcome,
        };

        match c.verdict {
            // The half message's log reference becomes that of the queue entry.
            Verdict::Commit => _ = self.make_visible(at, &half),
            Verdict::Rollback => self.discard(c.transaction, &half),
        }
        Outcome::TransactionEnded { repeated: false }
    }

    /// Records the verdict, and returns the half message for the caller to enqueue or discard. If
    /// the command ends no transaction, the error is its outcome.
    pub(crate) fn resolve(&mut self, at: ApplyContext, c: EndTransaction) -> Result<Half, Outcome> {
        // The first verdict holds, and a producer cannot end a transaction once it is parked.
        let number = c.transaction;
        let Some(unresolved) = self.transactions.get(number) else {
            return Err(self.ended_before(at, c));
        };
        if unresolved.parked && c.by == Resolver::Producer {
            return Err(Outcome::Rejected(Rejection::TransactionParked));
        }

        // The verdict replaces the half message in one batch, so a restart finds exactly one of
        // them.
        let half = self.transactions.take(number).expect("looked at just now");
        let resolution = Resolution { at: at.stamp, topic: half.topic, verdict: c.verdict };
        if !Bug::B11.is_injected() {
            keys::half::delete(&mut self.core.batch, number);
            keys::resolution::put(&mut self.core.batch, number, &resolution);
        }
        self.transactions.remember(number, resolution);

        // Verdicts only answer repeated requests, so old ones are deleted.
        for (ended, forgotten) in self.transactions.forget(at.stamp, self.core.limits.resolutions) {
            keys::resolution::delete(&mut self.core.batch, ended, forgotten);
        }

        Ok(half)
    }

    /// Releases a half message that will never be enqueued, and its deduplication key.
    pub(crate) fn discard(&mut self, transaction: u64, half: &Half) {
        self.queues.retained.release(half.topic, half.position, half.len.into());

        if self.transactions.keys.remove(&mut self.core.batch, transaction).is_none() {
            self.queues.key_windows.roll_back(half.topic, transaction, self.core.stamp);
        }
    }

    fn ended_before(&self, at: ApplyContext, c: EndTransaction) -> Outcome {
        let rejected = match self.transactions.resolution(c.transaction, at.stamp) {
            Some(ended) if ended.verdict == c.verdict || Bug::B10.is_injected() => {
                return Outcome::TransactionEnded { repeated: true };
            }
            Some(Resolution { verdict: Verdict::Commit, .. }) => Rejection::TransactionCommitted,
            Some(Resolution { verdict: Verdict::Rollback, .. }) => Rejection::TransactionRolledBack,
            None => Rejection::TransactionNotFound,
        };
        Outcome::Rejected(rejected)
    }

    /// Enqueues the half message. It keeps its position in the log.
    pub(crate) fn make_visible(&mut self, at: ApplyContext, half: &Half) -> Location {
        // The queue that the producer chose may have been closed since the send.
        let topic = half.topic;
        let known = self.catalog.topics.get(topic);
        let queue = known.target_queue(half.queue);
        let old_end = known.head(queue).expect("it takes messages").max;
        let name = known.name().clone();

        // The entry has the time of the commit, because times never decrease along a queue.
        self.queues.grown.entry((topic, queue)).or_insert(old_end);
        let Half { position, len, tag_hash, .. } = *half;
        let entry = Entry { position, len, tag_hash, visible: at.stamp };
        let offset = self.queues.enqueue(self.catalog, topic, queue, entry, half.checksum);
        for hash in &half.key_hashes {
            self.queues.keys.add(KeyIndexEntry { topic, hash: *hash, queue, offset });
        }

        self.core.effects.push(Effect::Appended { topic: name, queue });
        self.catalog.trace_entry(self.core, Kind::Enqueued, (topic, queue, offset));
        Location::Queue(queue, offset)
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::machine::apply::script::{Script, half, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::queues::{NewMessage, QueueEntry};

    fn queue(script: &Script) -> Vec<QueueEntry> {
        script.state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap()
    }

    fn ended(repeated: bool) -> Outcome {
        Outcome::TransactionEnded { repeated }
    }

    #[test]
    fn a_commit_adds_an_entry_that_points_at_the_half_message() {
        let mut script = Script::with_queues(1);
        let keyed = NewMessage { tag_hash: 7, key_hashes: vec![5], ..message("half") };
        let number = script.at(50).appends_half(keyed);
        let stored = script.state.transaction(number).unwrap();
        script.at(60).appends(0, &[message("between")]);
        assert_eq!(script.at(70).ends(number, Verdict::Commit), ended(false));
        let effect = Effect::Appended { topic: topic(), queue: QueueId(0) };
        assert_eq!(script.effects, [effect]);

        let script = script.restarted();
        let found = queue(&script);
        assert_eq!(found.len(), 2);
        let QueueEntry { offset, position, len, tag_hash, visible } = found[1];
        assert_eq!((offset, position, len), (QueueOffset(1), stored.position, stored.len));
        assert_eq!((tag_hash, visible), (7, script.now()));
        let by_key = script.state.find_by_key(&topic(), 5, 9).unwrap();
        assert_eq!(by_key, [(QueueId(0), QueueOffset(1))]);
        assert_eq!(script.state.transaction(number), None);
    }

    #[test]
    fn a_message_that_was_rolled_back_is_never_seen() {
        let mut script = Script::with_queues(1);
        let number = script.appends_half(message("half"));
        assert_eq!(script.ends(number, Verdict::Rollback), ended(false));
        assert!(script.effects.is_empty());
        let mut script = script.restarted();
        let conflict = Outcome::Rejected(Rejection::TransactionRolledBack);
        assert_eq!(script.ends(number, Verdict::Commit), conflict);
        assert!(queue(&script).is_empty());
    }

    #[test]
    fn the_first_verdict_holds_and_the_same_again_is_harmless() {
        let mut script = Script::with_queues(1);
        let number = script.appends_half(message("half"));
        assert_eq!(script.ends(number, Verdict::Commit), ended(false));
        assert_eq!(script.ends(number, Verdict::Commit), ended(true));
        let conflict = Outcome::Rejected(Rejection::TransactionCommitted);
        assert_eq!(script.ends(number, Verdict::Rollback), conflict);
        let mut script = script.restarted();
        assert_eq!(script.ends(number, Verdict::Commit), ended(true));
        assert_eq!(queue(&script).len(), 1);
    }

    #[test]
    fn after_a_day_an_end_is_forgotten_and_changes_nothing_any_more() {
        const DAY: u64 = 24 * 60 * 60 * 1000;
        let mut script = Script::with_queues(1);
        let number = script.at(5).appends_half(message("half"));
        let unknown = Outcome::Rejected(Rejection::TransactionNotFound);
        assert_eq!(script.ends(number + 1, Verdict::Commit), unknown);
        script.ends(number, Verdict::Commit);
        assert_eq!(script.at(DAY + 4).ends(number, Verdict::Commit), ended(true));
        assert_eq!(script.at(DAY + 5).ends(number, Verdict::Commit), unknown);
        assert_eq!(queue(&script).len(), 1);
    }

    #[test]
    fn a_send_that_is_repeated_after_the_end_names_the_same_transaction() {
        let mut script = Script::with_queues(1);
        let sent = NewMessage { dedupe: Some(1), ..message("half") };
        let number = script.appends_half(sent.clone());
        script.ends(number, Verdict::Commit);
        let outcome = script.execute(Command::AppendHalf(half(sent)));
        let expected =
            Outcome::HalfAppended { stamp: script.now(), transaction: number, repeated: true };
        assert_eq!(outcome, expected);
        assert_eq!(script.state.unresolved().pending, 0);
    }
}
