//! The commands of rollouts.

use bytes::{BufMut, BytesMut};
use proto::v2::FilterExpression;
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use super::filters::{FilterList, decode_expressions, encode_expressions};
use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Replaces the recorded filters of a subscription. An empty list ends its rollout. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutFilters {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// The oldest filter comes first.
    pub filters: Vec<FilterExpression>,
}

impl PutFilters {
    /// A full list may lack filters, so it counts as wanting every message.
    pub const MAX_FILTERS: usize = 8;
}

impl Encoding for PutFilters {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        encode_expressions(out, &self.filters);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            filters: decode_expressions(input)?,
        })
    }
}

/// Like [`PutFilters`], with the status of each filter and the order. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRollout {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub list: FilterList,
}

impl From<PutFilters> for PutRollout {
    fn from(PutFilters { group, topic, filters }: PutFilters) -> Self {
        Self { group, topic, list: FilterList::awaited(filters) }
    }
}

impl Encoding for PutRollout {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        encode_expressions(out, &self.list.expressions());
        self.list.encode_statuses(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let mut command = Self::from(PutFilters::decode(input)?);
        command.list.decode_statuses(input)?;
        Ok(command)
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

impl UpdateSetAside {
    pub const MAX_OFFSETS: usize = 1024;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAsideAction {
    Add = 0,
    Remove = 1,
    /// Removes each message that is still set aside, and resends it to the consumer group.
    Resend = 2,
}

impl Encoding for UpdateSetAside {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u8(self.action as u8);

        out.put_u16(count_u16(self.offsets.len()));
        for offset in &self.offsets {
            out.put_u64(offset.0);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            action: match input.u8()? {
                0 => SetAsideAction::Add,
                1 => SetAsideAction::Remove,
                2 => SetAsideAction::Resend,
                value => return Err(DecodeError::UnknownValue { field: "action", value }),
            },
            offsets: input.list(8, Input::offset)?,
        })
    }

    fn work(&self) -> usize {
        self.offsets.len().max(1)
    }
}
