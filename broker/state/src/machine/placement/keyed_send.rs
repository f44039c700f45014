//! Applies `KeyedSend`, and the commands that change the fate of a message with a key.

use std::collections::HashMap;
use std::time::Duration;

use super::commands::{KeyMode, KeyedSend, RecordPurge, Sends};
use super::repeats::KeyLookup;
use super::store::{Sighting, count_new};
use crate::machine::base::{ApplyContext, Location, Outcome, Rejection, StoredOnce};
use crate::machine::queues::{KeyRecord, SendKey};
use crate::machine::state::State;
use crate::machine::transactions::{AppendHalf, EndTransaction, HalfKey, Verdict};
use crate::store::{self, TopicId};

impl State {
    pub(crate) fn keyed_send(
        &mut self,
        at: ApplyContext,
        c: &KeyedSend,
    ) -> Result<Outcome, store::Error> {
        let topic = match self.unchanged_topic(&c.send, c.topic_version, c.keys.len()) {
            Ok(topic) => topic,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };

        let Some(sightings) = self.find_repeats(topic, c)? else {
            return Ok(Outcome::Rejected(Rejection::KeyInTransaction));
        };
        let new = count_new(&sightings);
        let checked = self
            .check_conflicts(topic, &c.keys, &sightings)
            .and_then(|()| self.check_key_limit(topic, new))
            .and_then(|()| self.check_timer_limit(&c.send, new));
        if let Err(rejection) = checked {
            return Ok(Outcome::Rejected(rejection));
        }

        if let (Sends::Half(half), [key]) = (&c.send, &c.keys[..]) {
            return self.append_keyed_half(at, topic, half, key, c.mode);
        }
        self.store_new_messages(at, &c.send, &sightings, |state, position, location| {
            state.take_key(topic, &c.keys[position], location);
        })
    }

    /// Returns `None` if a transaction must end before that can be decided.
    fn find_repeats(
        &self,
        topic: TopicId,
        c: &KeyedSend,
    ) -> Result<Option<Vec<Sighting>>, store::Error> {
        let level = self.core.level;
        let reinstates = c.mode == KeyMode::Reinstate;
        // Only an explicit setting waits for a transaction of feature level 9, whose content is unknown.
        let is_strict =
            self.deduplication(topic).is_some_and(proto::admin::Deduplication::refuse_conflicts);
        let commit_decides = matches!(c.send, Sends::Half(_)) && !is_strict;
        let mut new_positions = HashMap::with_capacity(c.keys.len().saturating_sub(1));
        let mut sightings = Vec::with_capacity(c.keys.len());

        for (position, key) in c.keys.iter().enumerate() {
            let lookup = self.look_up_key(topic, key, reinstates, self.core.stamp)?;
            let in_command: Option<usize> =
                key.index_keys().find_map(|key| new_positions.get(&key).copied());

            sightings.push(match (lookup, in_command) {
                (KeyLookup::InTransaction(_), _) if commit_decides => Sighting::New,
                (KeyLookup::InTransaction(_), _) => return Ok(None),
                (KeyLookup::Repeat(record), _) => {
                    Sighting::Known { is_conflict: record.conflicts_with(key, level), record }
                }
                (KeyLookup::New, Some(first)) => Sighting::Repeats {
                    first,
                    message_id: c.keys[first].message_id.clone(),
                    is_conflict: key.conflicts_with(&c.keys[first].digests, level),
                },
                (KeyLookup::New, None) => {
                    // Nothing follows the last message, so a lone one allocates no table.
                    if position + 1 < c.keys.len() {
                        new_positions.extend(key.index_keys().map(|key| (key, position)));
                    }
                    Sighting::New
                }
            });
        }

        Ok(Some(sightings))
    }

    fn refuses_conflicts(&self, topic: TopicId) -> bool {
        self.deduplication(topic)
            .is_some_and(|settings| settings.refuses_conflicts_at(self.core.level))
    }

    fn check_conflicts(
        &self,
        topic: TopicId,
        keys: &[SendKey],
        sightings: &[Sighting],
    ) -> Result<(), Rejection> {
        if !self.refuses_conflicts(topic) {
            return Ok(());
        }
        if let Some(position) = sightings.iter().position(Sighting::is_conflict) {
            return Err(Rejection::KeyConflict { position });
        }

        // A classic commit has no response that could report a conflict. So the open transactions
        // of a key all have one content, and other content waits until they have ended.
        for key in keys {
            let open = self.transactions.keys.with_key(topic, key).next();
            if open.is_some_and(|(_, half)| key.conflicts_with(&half.key.digests, self.core.level))
            {
                return Err(Rejection::KeyInTransaction);
            }
        }

        Ok(())
    }

    /// Every attempt is a transaction of its own, so that no rollback can end another one.
    fn append_keyed_half(
        &mut self,
        at: ApplyContext,
        topic: TopicId,
        half: &AppendHalf,
        key: &SendKey,
        mode: KeyMode,
    ) -> Result<Outcome, store::Error> {
        let outcome = self.transaction_applier().append_half(at, half)?;
        let Outcome::HalfAppended { transaction, repeated, .. } = outcome else {
            return Ok(outcome);
        };

        if !repeated {
            let lookup = self.look_up_key(topic, key, mode == KeyMode::Reinstate, at.stamp)?;
            let is_repeat = match lookup {
                KeyLookup::Repeat(record) if record.has_content_of(key) => true,
                _ => mode == KeyMode::StoredElsewhere,
            };
            let half_key = HalfKey { topic, is_repeat, key: key.clone() };
            self.transactions.keys.put(&mut self.core.batch, transaction, half_key);
        }

        Ok(Outcome::Deduplicated(vec![StoredOnce::new(Location::Half(transaction))]))
    }

    /// Applies `EndTransaction`. The first commit takes a key, and later ones enqueue nothing.
    pub(crate) fn end_transaction(
        &mut self,
        at: ApplyContext,
        c: EndTransaction,
    ) -> Result<Outcome, store::Error> {
        let half_key = self.transactions.keys.get(c.transaction).cloned();
        let (Some(HalfKey { topic, is_repeat, key }), Verdict::Commit) = (half_key, c.verdict)
        else {
            return Ok(self.transaction_applier().end_transaction(at, c));
        };

        let half = match self.transaction_applier().resolve(at, c) {
            Ok(half) => half,
            Err(outcome) => return Ok(outcome),
        };

        // A retry of a recalled or purged message is marked by now, so those need not count here.
        let (is_known, is_conflict) = match self.look_up_key(topic, &key, true, at.stamp)? {
            KeyLookup::Repeat(record) => (true, record.conflicts_with(&key, self.core.level)),
            KeyLookup::New => (false, false),
            KeyLookup::InTransaction(older) => {
                // That one is of feature level 9. With a key, its own commit finds this message.
                let older_key = HalfKey { topic, is_repeat: false, key: key.clone() };
                self.transactions.keys.put(&mut self.core.batch, older, older_key);
                (false, false)
            }
        };
        // The topic began to refuse conflicts after this send, and it is too late for an error.
        let is_unreported_conflict = is_conflict && self.refuses_conflicts(topic);
        if is_repeat || (is_known && !is_unreported_conflict) {
            self.transaction_applier().discard(c.transaction, &half);
            return Ok(Outcome::CommittedRepeat { is_conflict });
        }

        let location = self.transaction_applier().make_visible(at, &half);
        self.transactions.keys.remove(&mut self.core.batch, c.transaction);
        self.take_key(topic, &key, location);
        Ok(Outcome::TransactionEnded { repeated: false })
    }

    fn take_key(&mut self, topic: TopicId, key: &SendKey, location: Location) {
        self.queues.key_windows.add(topic, &KeyRecord::new(key, self.core.stamp, location));
        self.transactions.keys.mark_repeats(&mut self.core.batch, topic, key);
    }

    pub(crate) fn record_purge(&mut self, c: &RecordPurge) -> Result<Outcome, Rejection> {
        let topic = self.catalog.topics.id(&c.topic).ok_or(Rejection::TopicNotFound)?;

        // A purge up to a time in the future does not cover the messages that are still to come.
        let before = c.before.min(self.core.stamp.plus(Duration::from_millis(1)));
        self.queues.key_windows.record_purge(topic, before);
        Ok(Outcome::Done)
    }
}
