//! Tells whether a topic is traced, and reports the trace events of its queues.

use proto::admin::TopicOptions;
use proto::{QueueId, QueueOffset};

use super::Catalog;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::base::{Core, Effect};
use crate::store::TopicId;

impl Catalog {
    pub(crate) fn is_traced(&self, topic: TopicId) -> bool {
        self.topic_options.get(topic.0).is_some_and(TopicOptions::trace)
    }

    /// Reports a new entry for a message that was stored earlier.
    pub(crate) fn trace_entry(
        &self,
        core: &mut Core,
        kind: Kind,
        (topic, queue, offset): (TopicId, QueueId, QueueOffset),
    ) {
        if self.is_traced(topic) {
            let name = self.topics.get(topic).name();
            let event = Event::new(kind, core.stamp, name, Subject::entry(queue, offset));
            core.effects.push(Effect::Traced(event.into()));
        }
    }
}
