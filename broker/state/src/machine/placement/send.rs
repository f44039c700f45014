//! Applies `PlacedSend`. One with keys follows the rules of feature level 9, which must stay as they
//! are for the logs and replicas of that level.

use std::collections::HashMap;

use proto::Topic;

use super::commands::{DedupKey, PlacedSend, Sends};
use super::store::{Sighting, count_new};
use crate::machine::base::{ApplyContext, Location, Outcome, Rejection};
use crate::machine::queues::KeyRecord;
use crate::machine::state::State;
use crate::store::{self, TopicId};

impl State {
    /// Whether a send to the topic must name its version. Any other was checked before it changed.
    pub(crate) fn needs_placed_sends(&self, topic: &Topic) -> bool {
        let history = self.catalog.placement_history(topic);
        history.is_some_and(|history| history.deduplication().is_some() || history.has_moved_away())
    }

    pub(crate) fn placed_send(
        &mut self,
        at: ApplyContext,
        c: &PlacedSend,
    ) -> Result<Outcome, store::Error> {
        let topic = match self.unchanged_topic(&c.send, c.topic_version, c.keys.len()) {
            Ok(topic) => topic,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        if self.deduplication(topic).is_none() {
            return self.store_messages(at, &c.send);
        }

        let sightings = self.find_coarse_repeats(topic, &c.keys)?;
        let new = count_new(&sightings);
        let checked = self
            .check_key_limit(topic, new)
            .and_then(|()| self.check_open_transactions(c, &sightings))
            .and_then(|()| self.check_timer_limit(&c.send, new));
        if let Err(rejection) = checked {
            return Ok(Outcome::Rejected(rejection));
        }

        self.store_new_messages(at, &c.send, &sightings, |state, position, location| {
            let DedupKey { key, body_checksum, message_id } = c.keys[position].clone();
            let record = KeyRecord {
                key,
                stamp: at.stamp,
                body_checksum,
                location,
                message_id,
                digests: None,
            };
            state.queues.key_windows.add(topic, &record);
        })
    }

    fn find_coarse_repeats(
        &self,
        topic: TopicId,
        keys: &[DedupKey],
    ) -> Result<Vec<Sighting>, store::Error> {
        let since = self.core.stamp.minus(self.dedup_window(topic));
        let mut first_positions = HashMap::with_capacity(keys.len());
        let mut sightings = Vec::with_capacity(keys.len());

        for (position, key) in keys.iter().enumerate() {
            let first = *first_positions.entry(key.key).or_insert(position);
            sightings.push(if first < position {
                Sighting::Repeats {
                    first,
                    message_id: keys[first].message_id.clone(),
                    is_conflict: keys[first].body_checksum != key.body_checksum,
                }
            } else if let Some(record) = self.queues.key_windows.find(topic, key.key, since)? {
                Sighting::Known { is_conflict: record.body_checksum != key.body_checksum, record }
            } else {
                Sighting::New
            });
        }

        Ok(sightings)
    }

    /// A rollback would leave an acknowledged repeat stored nowhere. Only the same half message
    /// joins the open transaction.
    fn check_open_transactions(
        &self,
        c: &PlacedSend,
        sightings: &[Sighting],
    ) -> Result<(), Rejection> {
        for (sighting, key) in sightings.iter().zip(&c.keys) {
            let Sighting::Known { record, .. } = sighting else { continue };
            let is_same = matches!(c.send, Sends::Half(_)) && record.message_id == key.message_id;
            if !is_same && self.is_unresolved(record.location) {
                return Err(Rejection::KeyInTransaction);
            }
        }
        Ok(())
    }

    pub fn is_unresolved(&self, location: Location) -> bool {
        matches!(location, Location::Half(number) if self.transactions.get(number).is_some())
    }
}
