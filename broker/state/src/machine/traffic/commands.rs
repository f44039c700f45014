//! The command that records traffic, and the series that it counts.

use proto::{ConsumerGroup, Topic};

use crate::machine::base::layout;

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

layout! {
    enum Series as "series" {
        0 => Put,
        1 => Got,
        2 => Half,
        3 => Delayed,
        4 => Fired,
        5 => Polls,
        6 => Sent(topic),
        7 => Delivered(group as "group", topic),
        8 => SentBack(group as "group", topic),
    }
}

impl Series {
    /// Whether it is of the whole broker group. There is a fixed number of those.
    pub fn is_total(&self) -> bool {
        !matches!(self, Self::Sent(_) | Self::Delivered(..) | Self::SentBack(..))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    pub messages: u64,
    pub bytes: u64,
    /// The requests or responses that carried the messages.
    pub calls: u64,
}

layout!(struct Count { messages, bytes, calls });

impl Count {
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

/// Adds counts at the entry's log time. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordTraffic {
    /// Differs from that of the command before, and so tells the proposer whether the state
    /// includes the counts yet.
    pub id: u64,
    pub counts: Vec<(Series, Count)>,
}

layout! {
    struct RecordTraffic { id, counts }

    fn work(&self) -> usize {
        self.counts.len()
    }
}

impl RecordTraffic {
    pub const MAX_COUNTS: usize = 1024;
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::machine::apply::table::Command;
    use crate::machine::base::DecodeError;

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
