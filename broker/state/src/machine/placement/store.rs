//! Stores the messages of a send that are no repeats.

use bytes::Bytes;
use commitlog::position::LogOffset;

use super::commands::Sends;
use crate::machine::base::{ApplyContext, Location, Outcome, Rejection, StoredOnce};
use crate::machine::queues::KeyRecord;
use crate::machine::state::State;
use crate::store::{self, TopicId};

/// What a command's message is, before any is stored.
pub(super) enum Sighting {
    New,
    /// It repeats a message in the window.
    Known {
        record: KeyRecord,
        is_conflict: bool,
    },
    /// It repeats the message at the position `first` of the same command, which has this id.
    Repeats {
        first: usize,
        message_id: Bytes,
        is_conflict: bool,
    },
}

impl Sighting {
    fn is_new(&self) -> bool {
        matches!(self, Self::New)
    }

    pub(super) fn is_conflict(&self) -> bool {
        match self {
            Self::New => false,
            Self::Known { is_conflict, .. } | Self::Repeats { is_conflict, .. } => *is_conflict,
        }
    }

    /// The result for a repeat, given those for the command's earlier messages.
    fn as_repeat(&self, earlier: &[StoredOnce]) -> Option<StoredOnce> {
        let (location, message_id) = match self {
            Self::New => return None,
            Self::Known { record, .. } => (record.location, &record.message_id),
            Self::Repeats { first, message_id, .. } => {
                let first = &earlier[*first];
                (first.location, first.first_message_id.as_ref().unwrap_or(message_id))
            }
        };

        let first_message_id = Some(message_id.clone());
        Some(StoredOnce { location, first_message_id, is_conflict: self.is_conflict() })
    }
}

pub(super) fn count_new(sightings: &[Sighting]) -> u64 {
    sightings.iter().filter(|sighting| sighting.is_new()).count() as u64
}

impl State {
    /// The topic of a send with so many keys, if it is as the leader saw it.
    pub(super) fn unchanged_topic(
        &self,
        send: &Sends,
        version: u64,
        keys: usize,
    ) -> Result<TopicId, Rejection> {
        let (topic, known) =
            self.catalog.topics.find(send.topic()).ok_or(Rejection::TopicNotFound)?;
        let needed_keys =
            if self.deduplication(topic).is_some() { send.messages().len() } else { 0 };

        if known.config().version != version || keys != needed_keys {
            return Err(Rejection::TopicChanged);
        }
        Ok(topic)
    }

    pub(super) fn check_key_limit(&self, topic: TopicId, new: u64) -> Result<(), Rejection> {
        let max = self.deduplication(topic).ok_or(Rejection::TopicChanged)?.max_keys;
        let since = self.core.stamp.minus(self.dedup_window(topic));

        if new > 0 && self.queues.key_windows.count(topic, since) + new > max {
            return Err(Rejection::TooManyKeys { max });
        }
        Ok(())
    }

    /// Checks the whole send, because a later run must not fail after the first is stored.
    pub(super) fn check_timer_limit(&self, send: &Sends, new: u64) -> Result<(), Rejection> {
        let max = self.core.limits.timers;
        if matches!(send, Sends::Delayed(_)) && new > 0 && self.timers.total() + new > max {
            return Err(Rejection::TooManyTimers { max });
        }
        Ok(())
    }

    /// Stores each run of new messages as the command of that run alone would. `take_key` gets the
    /// position and the location of each.
    pub(super) fn store_new_messages(
        &mut self,
        at: ApplyContext,
        send: &Sends,
        sightings: &[Sighting],
        take_key: impl Fn(&mut Self, usize, Location),
    ) -> Result<Outcome, store::Error> {
        let mut results: Vec<StoredOnce> = Vec::with_capacity(sightings.len());
        let sizes: Vec<_> =
            send.messages().iter().map(|message| message.bytes.len() as u64).collect();
        // A command finds its messages from its end in the log.
        let mut end = LogOffset(at.end.0 - sizes.iter().sum::<u64>());

        for run in sightings.chunk_by(|one, next| one.is_new() && next.is_new()) {
            let positions = results.len()..results.len() + run.len();
            end = end + sizes[positions.clone()].iter().sum::<u64>();
            if let Some(repeat) = run[0].as_repeat(&results) {
                results.push(repeat);
                continue;
            }

            let part = (run.len() < sizes.len()).then(|| send.only(positions.clone()));
            let outcome =
                self.store_messages(ApplyContext { end, ..at }, part.as_ref().unwrap_or(send))?;
            let stored = match outcome.into_stored() {
                Ok(stored) => stored,
                // What rejects one run rejects the first, so nothing is stored yet.
                Err(rejection) => return Ok(Outcome::Rejected(rejection)),
            };

            for (position, result) in positions.zip(stored) {
                take_key(self, position, result.location);
                results.push(result);
            }
        }

        Ok(Outcome::Deduplicated(results))
    }

    pub(super) fn store_messages(
        &mut self,
        at: ApplyContext,
        send: &Sends,
    ) -> Result<Outcome, store::Error> {
        match send {
            Sends::Append(c) => self.queues.append(&mut self.core, &mut self.catalog, at, c),
            Sends::ManyKeys(c) => self.queues.append(&mut self.core, &mut self.catalog, at, &c.0),
            Sends::Delayed(c) => self.timer_applier().append_delayed(at, c),
            Sends::Half(c) => self.transaction_applier().append_half(at, c),
        }
    }
}
