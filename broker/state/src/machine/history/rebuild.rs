//! The commands with which a restore rebuilds topics from tiered objects. No leader proposes them.

use proto::{QueueId, QueueOffset};

use crate::machine::base::{Outcome, Rejection, layout};
use crate::machine::catalog::PutTopic;
use crate::machine::state::State;
use crate::machine::tier::{Object, ObjectId, ObjectRecord};

/// Higher topic ids, object numbers and offsets come only from corrupt input.
const MAX_TOPIC_ID: u32 = 1 << 31;
const MAX_NUMBER: u64 = 1 << 60;

/// Creates a topic with the id that the names of its objects have. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebuildTopic {
    pub put: PutTopic,
    /// The object that is attached first.
    pub first: ObjectId,
    /// The first offset, by queue.
    pub starts: Vec<u64>,
}

layout!(struct RebuildTopic { put, first, starts });

const INVALID: Outcome = Outcome::Rejected(Rejection::StaleVersion { current: 0 });

impl State {
    pub(crate) fn rebuild_topic(&mut self, c: RebuildTopic) -> Outcome {
        let RebuildTopic { put, first, starts } = c;
        let is_valid = self.catalog.topics.id(&put.topic).is_none()
            && !proto::queues::is_internal(&put.topic)
            && (self.catalog.topics.next_id().0..MAX_TOPIC_ID).contains(&first.topic.0)
            && starts.len() == put.config.queues as usize
            && starts.iter().chain([&first.number]).all(|number| *number < MAX_NUMBER);
        if !is_valid {
            return INVALID;
        }
        self.catalog.skip_topic_ids(&mut self.core, first.topic);
        if let rejected @ Outcome::Rejected(_) = self.catalog.create_topic(&mut self.core, put) {
            return rejected;
        }
        for (queue, &start) in (0..).map(QueueId).zip(&starts) {
            let head = self.catalog.topics.get_mut(first.topic).head_mut(queue).expect("it is new");
            head.min = QueueOffset(start);
            head.max = head.min;
            self.catalog.put_head(&mut self.core, first.topic, queue);
        }
        self.tier_applier().begin_at(first, starts);
        Outcome::Done
    }

    /// Extends the queues of a rebuilt topic by the messages of its next object, as offloaded ones.
    /// Rejected once the topic has been used.
    pub(crate) fn attach_object(&mut self, object: Object) -> Outcome {
        let Object { id, record } = &object;
        let Some(known) = self.catalog.topics.find_id(id.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        let heads = known.heads();
        let is_next = self.tier.topics.get(&id.topic).is_some_and(|tiered| {
            tiered.offloaded == id.number
                && tiered.next == id.number
                && tiered.offloaded_to == record.starts
        });
        let is_valid = is_next
            && heads.iter().map(|head| head.max.0).eq(record.starts.iter().copied())
            && heads.len() == known.readable() as usize
            && heads.len() == record.counts.len()
            && heads.iter().all(|head| head.digest == 0)
            && self.subscriptions.groups_of(id.topic).is_empty()
            && record.messages() <= ObjectRecord::MAX_MESSAGES;
        if !is_valid {
            return INVALID;
        }
        for (queue, range) in record.ranges().filter(|(_, range)| !range.is_empty()) {
            let head =
                self.catalog.topics.get_mut(id.topic).head_mut(queue).expect("it is readable");
            head.max = range.end;
            self.catalog.put_head(&mut self.core, id.topic, queue);
        }
        self.tier_applier().attach(object);
        Outcome::Done
    }
}
