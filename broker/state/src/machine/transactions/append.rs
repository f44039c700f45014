//! Applies `AppendHalf`: stores a half message without enqueuing it.

use std::time::Duration;

use commitlog::{Bug, position::LogOffset};
use proto::QueueOffset;

use super::{TransactionApplier, commands::AppendHalf, keys, keys::half::Half};
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection, level};
use crate::machine::queues::{DedupEntry, HALF};
use crate::store::{self, TopicId};

impl TransactionApplier<'_> {
    pub(crate) fn append_half(
        &mut self,
        at: ApplyContext,
        c: &AppendHalf,
    ) -> Result<Outcome, store::Error> {
        let topic = match self.catalog.writable(self.core, &c.topic, c.queue) {
            Ok((topic, _)) => topic,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        let outcome = |transaction, repeated| Outcome::HalfAppended {
            stamp: at.stamp,
            transaction,
            repeated,
        };
        let earlier = self.queues.dedupe.find(c.message.dedupe, topic, at.stamp)?;
        if let Some((_, number)) = earlier.filter(|(queue, _)| *queue == HALF) {
            return Ok(outcome(number.0, true));
        }
        if let Err(rejection) = self.check_room(topic) {
            return Ok(Outcome::Rejected(rejection));
        }

        self.core.count_sent(1);
        let transaction = at.delivery;
        let half = half_of(at, self.core.level, topic, c);
        self.core.effects.push(Effect::Orphaned { at: half.next_check });
        self.queues.retained.add(topic, half.position, 1, half.len.into());
        keys::half::put(&mut self.core.batch, transaction, &half);
        if Bug::B09.is_injected() {
            self.make_visible(at, &half);
        }
        self.transactions.insert(transaction, half);
        if let Some(id) = c.message.dedupe {
            let seen = DedupEntry { id, topic, queue: HALF, offset: QueueOffset(transaction) };
            self.queues.dedupe.remember(seen, at.stamp)?;
        }
        Ok(outcome(transaction, false))
    }

    /// A topic gets no further transaction once it holds as many as the broker group has room left
    /// for. Those that are not parked count too, because any of them may be parked later.
    fn check_room(&self, topic: TopicId) -> Result<(), Rejection> {
        let has_shares = self.core.level >= level::TRANSACTION_SHARES;
        let of_one_topic = self.core.limits.transactions;
        let max = if has_shares { 2 * of_one_topic } else { of_one_topic };

        let left = (max as usize).saturating_sub(self.transactions.len());
        if left == 0 {
            return Err(Rejection::TooManyTransactions { max });
        }

        let held = self.transactions.count_of(topic);
        if has_shares && held as usize >= left {
            return Err(Rejection::TransactionShare { held, max });
        }
        Ok(())
    }
}

fn half_of(at: ApplyContext, feature_level: u32, topic: TopicId, c: &AppendHalf) -> Half {
    let message = &c.message;
    Half {
        topic,
        queue: c.queue,
        position: LogOffset(at.end.0 - message.bytes.len() as u64),
        len: u32::try_from(message.bytes.len()).expect("a message is below 4 GiB"),
        checksum: message.checksum_if(feature_level >= level::KEPT_CHECKSUMS),
        tag_hash: message.tag_hash,
        born: at.stamp,
        next_check: at.stamp.plus(Duration::from_millis(c.first_check_ms)),
        checks: 0,
        parked: false,
        key_hashes: message.key_hashes.clone(),
        client: c.client.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, Timestamp};

    use super::*;
    use crate::machine::apply::script::{self, Script, half, message, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::queues::NewMessage;

    #[test]
    fn a_half_message_is_stored_and_in_no_queue() {
        let mut script = Script::with_queues(1);
        let keyed = NewMessage { tag_hash: 7, key_hashes: vec![5], ..message("half") };
        let number = script.at(50).appends_half(keyed);
        assert_eq!(script.effects, [Effect::Orphaned { at: Timestamp(6_050) }]);
        let script = script.restarted();
        let state = &script.state;
        let stored = state.transaction(number).unwrap();
        assert_eq!((stored.born.0, stored.next_check.0, stored.checks), (50, 6_050, 0));
        assert_eq!((stored.topic, stored.len, stored.parked), (topic(), 4, false));
        assert_eq!(stored.client.as_str(), "worker");
        let header = 1 + (2 + 6) + 4 + (2 + 6) + 8 + 14 + 8;
        assert_eq!(stored.position, LogOffset(1000 + header));

        assert_eq!(state.scan(&topic(), QueueId(0), QueueOffset(0), 9).unwrap(), []);
        assert_eq!(state.find_by_key(&topic(), 5, 9).unwrap(), []);
        assert!(!state.has_available(&script::group(), &topic(), None, script.now()));
    }

    #[test]
    fn a_repeated_send_names_the_first_transaction() {
        let mut script = Script::with_queues(2);
        let sent = |id| NewMessage { dedupe: Some(id), ..message("half") };
        let first = script.appends_half(sent(1));
        let repeated = |transaction, repeated| Outcome::HalfAppended {
            stamp: Timestamp(0),
            transaction,
            repeated,
        };
        let mut elsewhere = half(sent(1));
        elsewhere.queue = QueueId(1);
        assert_eq!(
            script.execute(Command::AppendHalf(elsewhere.clone())),
            repeated(first, true),
            "whatever queue it is for"
        );
        let mut script = script.restarted();
        assert_eq!(script.execute(Command::AppendHalf(elsewhere)), repeated(first, true));
        assert_ne!(script.appends_half(sent(2)), first);
        assert_eq!(script.state.unresolved().pending, 2);
    }

    #[test]
    fn what_cannot_be_stored_is_rejected() {
        let mut script = Script::new();
        let append = Command::AppendHalf(half(message("x")));
        let rejected = Outcome::Rejected(Rejection::TopicNotFound);
        assert_eq!(script.execute(append), rejected);
    }
}
