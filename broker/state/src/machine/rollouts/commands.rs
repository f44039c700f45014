//! The commands of rollouts.

use bytes::BytesMut;
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use super::filters::FilterList;
use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Field, Input, layout};

/// Replaces the recorded filters of a subscription, with their statuses. An empty list ends its
/// rollout. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRollout {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub list: FilterList,
}

impl Encoding for PutRollout {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        self.list.expressions().encode_field(out);
        self.list.encode_statuses(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let group = input.field("consumer group")?;
        let topic = input.field("topic")?;
        let mut list = FilterList::awaited(input.field("filters")?);
        list.decode_statuses(input)?;
        Ok(Self { group, topic, list })
    }
}

/// Changes which messages of a queue are set aside for a consumer group. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateSetAside {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub action: SetAsideAction,
    pub offsets: Vec<QueueOffset>,
}

layout! {
    struct UpdateSetAside { group, topic, queue, action, offsets }

    fn work(&self) -> usize {
        self.offsets.len().max(1)
    }
}

impl UpdateSetAside {
    pub const MAX_OFFSETS: usize = 1024;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAsideAction {
    Add,
    Remove,
    /// Removes each message that is still set aside, and resends it to the consumer group.
    Resend,
}

layout! {
    enum SetAsideAction as "action" {
        0 => Add,
        1 => Remove,
        2 => Resend,
    }
}
