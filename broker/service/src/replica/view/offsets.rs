//! Reads offsets from this node's state.

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use super::log::View;
use crate::machine::{Consumption, QueueEntry, QueueProgress, Reset, TopicState};
use crate::replica::error::{Error, store};

impl View {
    /// A consumer group's progress in one topic, or in all from which it has received messages.
    pub fn progress(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
    ) -> Vec<(Topic, QueueProgress)> {
        let state = self.state.read();
        match topic {
            None => state.all_progress(group).map(|(topic, at)| (topic.clone(), at)).collect(),
            Some(topic) => {
                let queues = state.topic(topic).map_or(0, TopicState::readable);
                (0..queues)
                    .filter_map(|id| state.progress(group, topic, QueueId(id)))
                    .map(|progress| (topic.clone(), progress))
                    .collect()
            }
        }
    }

    /// The group's committed offset in a queue, if it has one.
    pub fn committed_offset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<QueueOffset> {
        self.state.read().committed_offset(group, topic, queue)
    }

    /// A reset of the group that no pull has followed yet, and the current committed offset.
    pub fn pending_reset(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: QueueId,
    ) -> Option<(Reset, QueueOffset)> {
        let state = self.state.read();
        let reset = state.pending_reset(group, topic, queue)?;
        Some((reset, state.committed_offset(group, topic, queue)?))
    }

    /// Up to `most` messages that have a key with this hash, newest part of the log first.
    pub(crate) fn entries_by_key(
        &self,
        topic: &Topic,
        hash: u64,
        most: usize,
    ) -> Result<Vec<(QueueId, QueueEntry)>, Error> {
        let state = self.state.read();
        let places = state.find_by_key(topic, hash, most).map_err(|error| store(&error))?;
        let mut found = Vec::with_capacity(places.len());
        for (queue, offset) in places {
            let entry = state.entry(topic, queue, offset).map_err(|error| store(&error))?;
            found.extend(entry.map(|entry| (queue, entry)));
        }
        Ok(found)
    }

    /// The consumption state of a message in every group that consumes its topic.
    pub fn consumptions(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Vec<(ConsumerGroup, Consumption)> {
        let state = self.state.read();
        let all = state.consumptions(topic, queue, offset).into_iter();
        all.map(|(group, consumption)| (group.clone(), consumption)).collect()
    }
}
