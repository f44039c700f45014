//! The command that records traffic, and the series that it counts.

use bytes::{BufMut, BytesMut};
use proto::{ConsumerGroup, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// A kind of event that is counted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Series {
    /// All stored messages.
    Put,
    /// All deliveries.
    Got,
    /// Stored half messages.
    Half,
    /// Stored delayed messages.
    Delayed,
    /// Delayed messages that became due.
    Fired,
    /// Completed pulls and receives, with or without messages.
    Polls,
    /// Messages stored in a topic.
    Sent(Topic),
    /// Deliveries from a topic to a consumer group.
    Delivered(ConsumerGroup, Topic),
    /// Messages of a topic that a consumer group sent back.
    SentBack(ConsumerGroup, Topic),
}

impl Series {
    /// Whether it is of the whole broker group. There is a fixed number of those.
    pub fn is_total(&self) -> bool {
        !matches!(self, Self::Sent(_) | Self::Delivered(..) | Self::SentBack(..))
    }
}

impl Encoding for Series {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, group, topic) = match self {
            Self::Put => (0, None, None),
            Self::Got => (1, None, None),
            Self::Half => (2, None, None),
            Self::Delayed => (3, None, None),
            Self::Fired => (4, None, None),
            Self::Polls => (5, None, None),
            Self::Sent(topic) => (6, None, Some(topic)),
            Self::Delivered(group, topic) => (7, Some(group), Some(topic)),
            Self::SentBack(group, topic) => (8, Some(group), Some(topic)),
        };
        out.put_u8(kind);
        for name in group.map(ConsumerGroup::as_str).into_iter().chain(topic.map(Topic::as_str)) {
            text(out, name);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(match input.u8()? {
            0 => Self::Put,
            1 => Self::Got,
            2 => Self::Half,
            3 => Self::Delayed,
            4 => Self::Fired,
            5 => Self::Polls,
            6 => Self::Sent(input.name("topic")?),
            7 => Self::Delivered(input.name("group")?, input.name("topic")?),
            8 => Self::SentBack(input.name("group")?, input.name("topic")?),
            value => return Err(DecodeError::UnknownValue { field: "series", value }),
        })
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    pub messages: u64,
    pub bytes: u64,
    /// The requests or responses that carried the messages.
    pub calls: u64,
}

impl Count {
    const BYTES: usize = 24;
    /// One message in one call, whose size is not counted.
    pub const ONE: Self = Self { messages: 1, bytes: 0, calls: 1 };

    pub fn plus(self, more: Self) -> Self {
        self.zip(more, u64::saturating_add)
    }

    pub fn minus(self, less: Self) -> Self {
        self.zip(less, u64::saturating_sub)
    }

    fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            messages: combine(self.messages, other.messages),
            bytes: combine(self.bytes, other.bytes),
            calls: combine(self.calls, other.calls),
        }
    }
}

impl Encoding for Count {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.messages);
        out.put_u64(self.bytes);
        out.put_u64(self.calls);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { messages: input.u64()?, bytes: input.u64()?, calls: input.u64()? })
    }
}

/// Adds counts at the entry's log time. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordTraffic {
    /// Differs from that of the command before, and so tells the proposer whether the state
    /// includes the counts yet.
    pub id: u64,
    pub counts: Vec<(Series, Count)>,
}

impl RecordTraffic {
    pub const MAX_COUNTS: usize = 1024;
}

impl Encoding for RecordTraffic {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.id);
        out.put_u16(count_u16(self.counts.len()));
        for (series, count) in &self.counts {
            series.encode(out);
            count.encode(out);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let item = |input: &mut Input| Ok((Series::decode(input)?, Count::decode(input)?));
        Ok(Self { id: input.u64()?, counts: input.list(1 + Count::BYTES, item)? })
    }

    fn work(&self) -> usize {
        self.counts.len()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::machine::apply::table::Command;

    #[test]
    fn golden() {
        let group: ConsumerGroup = "g".parse().unwrap();
        let topic: Topic = "t".parse().unwrap();
        let all: [(Series, &[u8]); 9] = [
            (Series::Put, b"\0"),
            (Series::Got, b"\x01"),
            (Series::Half, b"\x02"),
            (Series::Delayed, b"\x03"),
            (Series::Fired, b"\x04"),
            (Series::Polls, b"\x05"),
            (Series::Sent(topic.clone()), b"\x06\0\x01t"),
            (Series::Delivered(group.clone(), topic.clone()), b"\x07\0\x01g\0\x01t"),
            (Series::SentBack(group, topic), b"\x08\0\x01g\0\x01t"),
        ];
        for (series, encoded) in all {
            let counts = vec![(series, Count { messages: 2, bytes: 3, calls: 1 })];
            let command = Command::RecordTraffic(RecordTraffic { id: 7, counts });
            let count = b"\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01";
            let bytes = Bytes::from([b"\x96\0\0\0\0\0\0\0\x07\0\x01", encoded, count].concat());
            assert_eq!(command.encode().concat(), bytes);
            assert_eq!(Command::decode(bytes.clone()), Ok(command));
            for end in 1..bytes.len() {
                assert_eq!(Command::decode(bytes.slice(..end)), Err(DecodeError::Short));
            }
        }
    }
}
