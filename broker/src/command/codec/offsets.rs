//! Binary encoding of the offset commands.

use bytes::{BufMut, BytesMut};
use proto::QueueOffset;

use super::{DecodeError, Encoding, Input, count_u16, text};
use crate::command::offsets::{CommitOffset, FollowReset, ResetOffsets, ResetTo};

/// Tags of the [`ResetTo`] variants. Persisted.
mod to {
    pub(super) const BEGIN: u8 = 0;
    pub(super) const END: u8 = 1;
    pub(super) const OFFSET: u8 = 2;
}

impl Encoding for CommitOffset {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.offset.0);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            offset: input.offset()?,
        })
    }
}

impl Encoding for ResetOffsets {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.queues.len()));
        for (queue, reset_to) in &self.queues {
            out.put_u32(queue.0);
            match reset_to {
                ResetTo::Begin => out.put_u8(to::BEGIN),
                ResetTo::End => out.put_u8(to::END),
                ResetTo::Offset(offset) => {
                    out.put_u8(to::OFFSET);
                    out.put_u64(offset.0);
                }
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queues: input.list(5, |i| Ok((i.queue()?, i.reset_to()?)))?,
        })
    }

    fn work(&self) -> usize {
        self.queues.len()
    }
}

impl Encoding for FollowReset {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        out.put_u64(self.reset);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            reset: input.u64()?,
        })
    }
}

impl Input {
    fn reset_to(&mut self) -> Result<ResetTo, DecodeError> {
        Ok(match self.u8()? {
            to::BEGIN => ResetTo::Begin,
            to::END => ResetTo::End,
            to::OFFSET => ResetTo::Offset(QueueOffset(self.u64()?)),
            value => return Err(DecodeError::UnknownValue { field: "reset_to", value }),
        })
    }
}
