//! Golden bytes of the commands of feature level 5. Released logs hold them, so they never change.

use bytes::Bytes;
use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use super::commands::{LiteAction, LiteCommand, LiteStart, SyncLite};
use crate::machine::apply::table::{self, Command};
use crate::machine::base::DecodeError;
use crate::machine::catalog::Attributes;
use crate::machine::queues::{Append, NewMessage};
use crate::machine::subscriptions::{ChangeInvisible, Handle};

fn check(command: LiteCommand, expected: &str) {
    let command = Command::Lite(command);
    let bytes = Bytes::from(command.encode().concat());
    let hex = hex::encode(&bytes);
    assert_eq!(hex, expected.replace(' ', ""), "{command:?}");
    assert_eq!(table::level_of(bytes[0]), 5);
    for end in 0..bytes.len() {
        assert_eq!(Command::decode(bytes.slice(..end)), Err(DecodeError::Short));
    }
    assert_eq!(Command::decode(bytes), Ok(command));
}

fn topic() -> Topic {
    "t".parse().unwrap()
}

fn group() -> ConsumerGroup {
    "g".parse().unwrap()
}

#[test]
fn append_expire_and_suspend() {
    let message = NewMessage { tag_hash: 5, key_hashes: vec![6], dedupe: None, bytes: "hi".into() };
    let append = Append { topic: topic(), queue: QueueId(2), messages: vec![message] };
    check(
        LiteCommand::Append { lite_topic: "l".parse().unwrap(), append },
        "82 0001 6c 03 0001 74 00000002 0001 00000002 0000000000000005 00 01 0000000000000006 6869",
    );
    let queues = vec![QueueId(2), QueueId(3)];
    check(
        LiteCommand::Expire { topic: topic(), queues, idle_before: Timestamp(7) },
        "84 0001 74 0000000000000007 0002 00000002 00000003",
    );
    let handle = Handle { queue: QueueId(2), offset: QueueOffset(3), delivery: 4 };
    let change = ChangeInvisible { group: group(), topic: topic(), handle, invisible_ms: 5 };
    check(
        LiteCommand::Suspend(change),
        "85 06 0001 67 0001 74 00000002 0000000000000003 0000000000000004 0000000000000005",
    );
}

#[test]
fn each_subscription_change() {
    for (action, bytes) in [
        (LiteAction::Add(LiteStart::Committed), "00 0000000000000000"),
        (LiteAction::Add(LiteStart::Offset(7)), "01 0000000000000007"),
        (LiteAction::Add(LiteStart::Back(8)), "02 0000000000000008"),
        (LiteAction::Add(LiteStart::Time(Timestamp(9))), "03 0000000000000009"),
        (LiteAction::Remove, "04 0000000000000000"),
        (LiteAction::Replace, "05 0000000000000000"),
        (LiteAction::Clear, "06 0000000000000000"),
    ] {
        let lite_topics = vec!["l".parse().unwrap(), "m".parse().unwrap()];
        let client = "c".parse().unwrap();
        check(
            LiteCommand::Sync(SyncLite {
                group: group(),
                topic: topic(),
                client,
                action,
                lite_topics,
            }),
            &format!("83 0001 67 0001 74 0001 63 {bytes} 0002 0001 6c 0001 6d"),
        );
    }
}

#[test]
fn attributes() {
    let of_topic = Attributes::Topic(topic(), TopicAttributes { expiration_s: 2, quota: 3 });
    let of_group = |bind_topic, [exclusive, reset_on_takeover, reset_on_unsubscribe]: [bool; 3]| {
        let attributes = GroupAttributes {
            bind_topic,
            exclusive,
            reset_on_takeover,
            reset_on_unsubscribe,
            client_quota: 4,
            priority_factor: 5,
        };
        Attributes::Group(group(), attributes)
    };
    for (attributes, bytes) in [
        (of_topic, "00 0001 74 00000002 00000003"),
        (of_group(None, [false, true, false]), "01 0001 67 00 00 01 00 00000004 00000005"),
        (
            of_group(Some(topic()), [true, false, false]),
            "01 0001 67 01 0001 74 01 00 00 00000004 00000005",
        ),
    ] {
        let command = LiteCommand::PutAttributes { version: 9, attributes };
        check(command, &format!("86 0000000000000009 {bytes}"));
    }
}
