//! Applies `PlacedSend` and `ExpireKeys`: stores each key of a topic once.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use commitlog::{Bug, position::LogOffset};
use proto::{Timestamp, Topic, admin::Deduplication};

use super::commands::{DedupKey, ExpireKeys, PlacedSend, Sends};
use crate::machine::base::{
    ApplyContext, Location, Outcome, Rejection, ScheduleResult, StoredOnce,
};
use crate::machine::catalog::PutTopicSpec;
use crate::machine::queues::KeyRecord;
use crate::machine::state::State;
use crate::store::{self, TopicId};

/// What a command's message is, before any is stored.
enum Sighting {
    New,
    /// Its key is in the window.
    Known(KeyRecord),
    /// The message at this position of the command has the same key.
    Repeats(usize),
}

impl State {
    pub(crate) fn deduplication(&self, topic: TopicId) -> Option<&Deduplication> {
        self.catalog.placements.get(topic)?.deduplication()
    }

    /// The window of a topic; zero if it does not deduplicate.
    pub(crate) fn dedup_window(&self, topic: TopicId) -> Duration {
        match self.deduplication(topic) {
            Some(_) if Bug::B24.is_injected() => Duration::from_millis(100),
            settings => Duration::from_millis(settings.map_or(0, |it| it.window_ms)),
        }
    }

    /// Whether only a `PlacedSend` may add to the topic. Any other was checked before it changed.
    pub(crate) fn needs_placed_sends(&self, topic: &Topic) -> bool {
        let history = self.catalog.placement_history(topic);
        history.is_some_and(|it| it.deduplication().is_some() || it.has_moved_away())
    }

    pub(crate) fn placed_send(
        &mut self,
        at: ApplyContext,
        c: &PlacedSend,
    ) -> Result<Outcome, store::Error> {
        let Some((topic, known)) = self.catalog.topics.find(c.send.topic()) else {
            return Ok(Outcome::Rejected(Rejection::TopicNotFound));
        };
        let max_keys = self.deduplication(topic).map(|settings| settings.max_keys);
        let needed_keys = max_keys.map_or(0, |_| c.send.messages().len());
        if known.config().version != c.topic_version || c.keys.len() != needed_keys {
            return Ok(Outcome::Rejected(Rejection::TopicChanged));
        }
        let Some(max) = max_keys else { return self.store_messages(at, &c.send) };
        let since = at.stamp.minus(self.dedup_window(topic));
        let sightings = self.sightings(topic, &c.keys, since)?;
        let new = sightings.iter().filter(|it| matches!(it, Sighting::New)).count() as u64;
        if new > 0 && self.queues.key_windows.count(topic, since) + new > max {
            return Ok(Outcome::Rejected(Rejection::TooManyKeys { max }));
        }
        if let Err(rejection) = self.check_whole_send(c, &sightings, new) {
            return Ok(Outcome::Rejected(rejection));
        }
        self.store_new_messages(at, topic, c, &sightings)
    }

    fn sightings(
        &self,
        topic: TopicId,
        keys: &[DedupKey],
        since: Timestamp,
    ) -> Result<Vec<Sighting>, store::Error> {
        let mut first_positions = HashMap::with_capacity(keys.len().saturating_sub(1));
        let mut sightings = Vec::with_capacity(keys.len());
        for (position, DedupKey { key, .. }) in keys.iter().enumerate() {
            // A lone message needs no table.
            let first = match keys.len() {
                1 => position,
                _ => *first_positions.entry(*key).or_insert(position),
            };
            sightings.push(match first < position {
                true => Sighting::Repeats(first),
                false => {
                    let known = self.queues.key_windows.find(topic, *key, since)?;
                    known.map_or(Sighting::New, Sighting::Known)
                }
            });
        }
        Ok(sightings)
    }

    /// The checks that must pass before the first message is stored.
    fn check_whole_send(
        &self,
        PlacedSend { keys, send, .. }: &PlacedSend,
        sightings: &[Sighting],
        new: u64,
    ) -> Result<(), Rejection> {
        // A rollback would leave an acknowledged message stored nowhere. Only the same half message
        // has the same fate as the first.
        let is_at_risk = |(sighting, key): (&Sighting, &DedupKey)| {
            let Sighting::Known(first) = sighting else { return false };
            let is_same = matches!(send, Sends::Half(_)) && first.message_id == key.message_id;
            !is_same && self.is_unresolved(first.location)
        };
        if sightings.iter().zip(keys).any(is_at_risk) {
            return Err(Rejection::KeyInTransaction);
        }
        let max = self.core.limits.timers;
        if matches!(send, Sends::Delayed(_)) && new > 0 && self.timers.total() + new > max {
            return Err(Rejection::TooManyTimers { max });
        }
        Ok(())
    }

    pub(crate) fn is_unresolved(&self, location: Location) -> bool {
        matches!(location, Location::Half(number) if self.transactions.get(number).is_some())
    }

    /// Stores each run of new messages as the command of that run alone would.
    fn store_new_messages(
        &mut self,
        at: ApplyContext,
        topic: TopicId,
        c: &PlacedSend,
        sightings: &[Sighting],
    ) -> Result<Outcome, store::Error> {
        let mut results: Vec<StoredOnce> = Vec::with_capacity(sightings.len());
        let sizes: Vec<_> = c.send.messages().iter().map(|it| it.bytes.len() as u64).collect();
        // A command finds its messages from its end in the log.
        let mut end = LogOffset(at.end.0 - sizes.iter().sum::<u64>());
        let are_new = |a: &Sighting, b: &Sighting| matches!((a, b), (Sighting::New, Sighting::New));
        for run in sightings.chunk_by(are_new) {
            let positions = results.len()..results.len() + run.len();
            end = end + sizes[positions.clone()].iter().sum::<u64>();
            let DedupKey { body_checksum, .. } = c.keys[positions.start];
            let repeat = |location, message_id: &Bytes, first_checksum: u32| StoredOnce {
                location,
                first_message_id: Some(message_id.clone()),
                has_other_body: first_checksum != body_checksum,
            };
            match &run[0] {
                Sighting::Known(it) => {
                    results.push(repeat(it.location, &it.message_id, it.body_checksum));
                }
                Sighting::Repeats(first) => {
                    let StoredOnce { location, first_message_id, .. } = &results[*first];
                    let first = &c.keys[*first];
                    let message_id = first_message_id.as_ref().unwrap_or(&first.message_id);
                    results.push(repeat(*location, message_id, first.body_checksum));
                }
                Sighting::New => {
                    let part = (run.len() < sizes.len()).then(|| c.send.only(positions.clone()));
                    let send = part.as_ref().unwrap_or(&c.send);
                    let outcome = self.store_messages(ApplyContext { end, ..at }, send)?;
                    let locations = match locations(outcome) {
                        Ok(locations) => locations,
                        // What rejects one run rejects the first, so nothing is stored yet.
                        Err(rejection) => return Ok(Outcome::Rejected(rejection)),
                    };
                    for (key, location) in c.keys[positions].iter().zip(locations) {
                        self.remember_key(topic, key, location);
                        results.push(StoredOnce {
                            location,
                            first_message_id: None,
                            has_other_body: false,
                        });
                    }
                }
            }
        }
        Ok(Outcome::Deduplicated(results))
    }

    fn store_messages(&mut self, at: ApplyContext, send: &Sends) -> Result<Outcome, store::Error> {
        match send {
            Sends::Append(c) => self.queues.append(&mut self.core, &mut self.catalog, at, c),
            Sends::ManyKeys(c) => self.queues.append(&mut self.core, &mut self.catalog, at, &c.0),
            Sends::Delayed(c) => self.timer_applier().append_delayed(at, c),
            Sends::Half(c) => self.transaction_applier().append_half(at, c),
        }
    }

    fn remember_key(&mut self, topic: TopicId, key: &DedupKey, location: Location) {
        let DedupKey { key, body_checksum, message_id } = key.clone();
        let record = KeyRecord { key, stamp: self.core.stamp, body_checksum, location, message_id };
        self.queues.key_windows.add(topic, &record);
    }

    pub(crate) fn expire_keys(&mut self, c: &ExpireKeys) -> Outcome {
        for topic in c.0.iter().filter_map(|name| self.catalog.topics.id(name)).collect::<Vec<_>>()
        {
            let since = self.core.stamp.minus(self.dedup_window(topic));
            self.queues.key_windows.expire(&mut self.core.batch, topic, since);
        }
        Outcome::Done
    }

    /// Also removes the topic's keys if something else identifies its messages from now on.
    pub(crate) fn put_topic_spec(&mut self, c: PutTopicSpec) -> Result<Outcome, Rejection> {
        let existing = self.catalog.topics.id(&c.topic);
        let rule = |state: &Self| Some(state.deduplication(existing?)?.key.clone());
        let before = rule(self);
        let outcome = self.catalog.put_topic_spec(&mut self.core, c)?;
        if let Some(topic) = existing.filter(|_| rule(self) != before) {
            self.queues.key_windows.expire(&mut self.core.batch, topic, self.core.stamp);
        }
        Ok(outcome)
    }
}

/// Where the messages of a send went.
fn locations(outcome: Outcome) -> Result<Vec<Location>, Rejection> {
    let of_delayed = |result| match result {
        ScheduleResult::Waits { timer, .. } => Location::Timer(timer),
        ScheduleResult::Queued(it) => Location::Queue(it.queue, it.offset),
    };
    match outcome {
        Outcome::Appended { messages, .. } => {
            Ok(messages.iter().map(|it| Location::Queue(it.queue, it.offset)).collect())
        }
        Outcome::Delayed { messages, .. } => Ok(messages.into_iter().map(of_delayed).collect()),
        Outcome::HalfAppended { transaction, .. } => Ok(vec![Location::Half(transaction)]),
        Outcome::Rejected(rejection) => Err(rejection),
        other => unreachable!("{other:?} is no outcome of a send"),
    }
}
