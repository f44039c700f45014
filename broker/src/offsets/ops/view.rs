//! Reads offsets and backlogs from this node's state.

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic, remoting, v2};

use crate::{
    Error,
    delivery::state::view::QueueProgress,
    engine::{View, error::store},
    offsets::{keys::reset::Reset, state::view::Backlog},
    topics::state::topics::TopicState,
};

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

    /// A group's backlog in one topic, or in all that it has consumed. For the parent topic that it
    /// is bound to: queue 0, then the subscribed lite topics with lag.
    pub fn backlog(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
    ) -> Result<Vec<(Topic, Backlog)>, Error> {
        let now = self.now();
        let state = self.state.read();
        let mut places: Vec<(Topic, QueueId)> = match topic {
            None => {
                state.all_progress(group).map(|(topic, at)| (topic.clone(), at.queue)).collect()
            }
            Some(topic) => {
                let queues = state.topic(topic).map_or(0, TopicState::readable);
                (0..queues).map(|id| (topic.clone(), QueueId(id))).collect()
            }
        };
        // Retries count as the group's backlog even before it has pulled any.
        let retries = (remoting::retry_topic(group), QueueId(0));
        let is_waiting =
            state.progress(group, &retries.0, retries.1).is_some_and(|at| at.lag() > 0);
        if topic.is_none() && is_waiting && !places.contains(&retries) {
            places.push(retries);
        }
        let parent =
            state.bound_topic(group).filter(|bound| topic.is_none_or(|it| it == *bound)).cloned();
        if let Some(parent) = &parent {
            let known = state.topic(parent);
            let is_lite =
                known.is_none_or(|it| it.config().accepts.contains(&v2::MessageType::Lite));
            let queues = known.filter(|_| !is_lite).map_or(1, TopicState::readable);
            places.retain(|(topic, _)| topic != parent);
            places.extend((0..queues).map(|id| (parent.clone(), QueueId(id))));
        }
        let mut found = Vec::with_capacity(places.len());
        for (topic, queue) in places {
            let backlog =
                state.backlog(group, &topic, queue, now).map_err(|error| store(&error))?;
            found.extend(backlog.map(|backlog| (topic, backlog)));
        }
        drop(state);
        if let Some(parent) = parent {
            self.add_lite_backlogs((group, &parent), &mut found)?;
        }
        Ok(found)
    }
}
