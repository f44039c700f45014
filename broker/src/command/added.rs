//! The table of commands from feature level 6 on.
//!
//! [`Command`] is released and exhaustive, so it can gain no variant. A new command is a private
//! struct with an [`Encoding`], one row here, and an arm in `State::apply_added`.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    Command, DecodeError,
    codec::{Encoding, Input},
    queues::{AddSubscriptions, PutQueues, RemoveDrainedTopic},
};

macro_rules! commands {
    ($($name:ident { tag: $tag:literal, level: $level:literal },)*) => {
        /// A command of the table.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub(crate) enum Added {
            $($name($name),)*
        }

        impl Added {
            pub(crate) fn encode(&self) -> Vec<Bytes> {
                let mut out = BytesMut::with_capacity(128);
                match self {
                    $(Self::$name(command) => {
                        out.put_u8($tag);
                        command.encode(&mut out);
                    })*
                }
                vec![out.freeze()]
            }

            fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
                let mut input = Input(bytes);
                let command = match input.u8()? {
                    $($tag => Self::$name($name::decode(&mut input)?),)*
                    tag => return Err(DecodeError::UnknownTag { tag }),
                };
                input.end(command)
            }
        }

        /// The feature level of a tag; `None` if it is not in the table.
        pub(super) fn level(tag: u8) -> Option<u32> {
            match tag {
                $($tag => Some($level),)*
                _ => None,
            }
        }
    };
}

// Tags are persisted: never reuse one, nor one of `codec::tag`.
commands! {
    PutQueues { tag: 140, level: 6 },
    AddSubscriptions { tag: 141, level: 6 },
    RemoveDrainedTopic { tag: 142, level: 6 },
}

/// Any command that the log may hold.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Logged {
    Released(Command),
    Added(Added),
}

impl Logged {
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        match bytes.first().copied().and_then(level) {
            Some(_) => Added::decode(bytes).map(Self::Added),
            None => Command::decode(bytes).map(Self::Released),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{Timestamp, v2};

    use super::*;
    use crate::command::{QueueCounts, Subscribe, TopicConfig, level::LEVEL};

    #[test]
    fn golden() {
        let topic: proto::Topic = "t".parse().unwrap();
        let config = TopicConfig {
            queues: 0,
            permission: v2::Permission::ReadWrite,
            accepts: vec![v2::MessageType::Normal],
            placement: vec![("b".parse().unwrap(), 0)],
            version: 7,
        };
        let counts = QueueCounts { read: 8, write: 4, permission: v2::Permission::Read };
        let subscribe =
            Subscribe { group: "g".parse().unwrap(), topic: topic.clone(), since: Timestamp(258) };
        let commands: [(Added, &[u8]); 3] = [
            (
                Added::PutQueues(PutQueues { topic: topic.clone(), config, counts }),
                b"\x8c\0\x01t\0\0\0\0\x04\x01\x01\0\x01\0\x01b\0\0\0\0\0\0\0\0\0\0\0\x07\
                  \0\0\0\x08\0\0\0\x04\x02",
            ),
            (
                Added::AddSubscriptions(AddSubscriptions(vec![subscribe])),
                b"\x8d\0\x01\0\x01g\0\x01t\0\0\0\0\0\0\x01\x02",
            ),
            (Added::RemoveDrainedTopic(RemoveDrainedTopic { topic }), b"\x8e\0\x01t"),
        ];
        for (command, bytes) in commands {
            assert_eq!(command.encode().concat(), bytes);
            assert_eq!(Logged::decode(Bytes::from_static(bytes)), Ok(Logged::Added(command)));
            for end in 1..bytes.len() {
                let cut = Bytes::from_static(&bytes[..end]);
                assert_eq!(Logged::decode(cut), Err(DecodeError::Short));
            }
        }
    }

    #[test]
    fn rows_have_unused_tags_and_levels_after_the_released_ones() {
        for tag in 0..=u8::MAX {
            let Some(level) = level(tag) else { continue };
            assert!((6..=LEVEL).contains(&level), "tag {tag} has level {level}");
            let released = Command::decode(Bytes::copy_from_slice(&[tag]));
            assert_eq!(released, Err(DecodeError::UnknownTag { tag }));
        }
    }
}
