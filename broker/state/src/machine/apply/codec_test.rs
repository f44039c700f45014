//! Command codec tests: round trips, and rejection of corrupt input.

use bytes::{Bytes, BytesMut};
use commitlog::position::LogOffset;
use proptest::prelude::*;
use proto::{BrokerName, ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2};

use super::mark::Mark;
use super::table::Command;
use crate::machine::base::{DecodeError, TimerId};
use crate::machine::catalog::commands::groups::Backoff;
use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::settings::Setting;
use crate::machine::catalog::{
    DeleteGroup, DeleteTopic, GroupConfig, PutGroup, PutLiveSetting, PutQuota, PutRetention,
    PutSetting, PutTopic, Quota, QuotaTarget, SwitchGroup, TopicConfig,
};
use crate::machine::offsets::commands::ResetTo;
use crate::machine::offsets::{CommitOffset, FollowReset, ResetOffsets};
use crate::machine::pop::Pop;
use crate::machine::pop::commands::{Pick, Redelivery};
use crate::machine::queues::{Append, NewMessage};
use crate::machine::replay::{CloseQueues, RetireTopic};
use crate::machine::retention::commands::RelocatedMessage;
use crate::machine::retention::{Expire, Reference, Relocate};
use crate::machine::subscriptions::commands::RequeuedDelivery;
use crate::machine::subscriptions::{Ack, ChangeInvisible, Handle, Release, Renew, Requeue};
use crate::machine::timers::commands::DelayedMessage;
use crate::machine::timers::{AppendDelayed, Fire, Recall};
use crate::machine::transactions::commands::Orphan;
use crate::machine::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, ParkTransactions, Resolver,
    Verdict,
};

pub(super) fn joined(command: &Command) -> Bytes {
    let mut bytes = BytesMut::new();
    command.encode().iter().for_each(|part| bytes.extend_from_slice(part));
    bytes.freeze()
}

fn topic() -> impl Strategy<Value = Topic> {
    "[a-z][a-zA-Z0-9_-]{0,30}".prop_map(|name| name.parse().unwrap())
}

fn group() -> impl Strategy<Value = ConsumerGroup> {
    "[a-z][a-zA-Z0-9_-]{0,30}".prop_map(|name| name.parse().unwrap())
}

fn client() -> impl Strategy<Value = ClientId> {
    "[a-z0-9@.-]{1,60}".prop_map(|name| name.parse().unwrap())
}

fn broker() -> impl Strategy<Value = BrokerName> {
    "[a-z][a-z0-9-]{0,20}".prop_map(|name| name.parse().unwrap())
}

fn queue() -> impl Strategy<Value = QueueId> {
    any::<u32>().prop_map(QueueId)
}

fn offset() -> impl Strategy<Value = QueueOffset> {
    any::<u64>().prop_map(QueueOffset)
}

fn few<S: Strategy>(item: S) -> impl Strategy<Value = Vec<S::Value>> {
    prop::collection::vec(item, 0..5)
}

fn permission() -> impl Strategy<Value = v2::Permission> {
    use v2::Permission::{None, Read, ReadWrite, Unspecified, Write};

    prop::sample::select(vec![Unspecified, None, Read, Write, ReadWrite])
}

fn message_type() -> impl Strategy<Value = v2::MessageType> {
    use v2::MessageType::{Delay, Fifo, Normal, Transaction};

    prop::sample::select(vec![Normal, Fifo, Delay, Transaction])
}

prop_compose! {
    fn topic_config()(
        queues: u32, version: u64, permission in permission(), accepts in few(message_type()),
        placement in few((broker(), any::<u32>())),
    ) -> TopicConfig {
        TopicConfig { queues, permission, accepts, placement, version }
    }
}

prop_compose! {
    fn new_message()(
        tag_hash: u64, key_hashes in few(any::<u64>()), dedupe: Option<u128>, bytes: Vec<u8>,
    ) -> NewMessage {
        NewMessage { tag_hash, key_hashes, dedupe, bytes: bytes.into() }
    }
}

prop_compose! {
    fn pick()(
        queue in queue(), from in offset(), to in offset(), fresh in few(offset()),
        again in few((offset(), any::<u64>())),
    ) -> Pick {
        let again = again.into_iter().map(|(offset, delivery)| Redelivery { offset, delivery });
        Pick { queue, from, to, fresh, again: again.collect() }
    }
}

prop_compose! {
    fn handle()(queue in queue(), offset in offset(), delivery: u64) -> Handle {
        Handle { queue, offset, delivery }
    }
}

fn quota_target() -> impl Strategy<Value = QuotaTarget> {
    prop_oneof![
        topic().prop_map(QuotaTarget::Topic),
        group().prop_map(QuotaTarget::Group),
        client().prop_map(QuotaTarget::Client),
        "[a-z]{1,8}".prop_map(QuotaTarget::User),
    ]
}

fn administration() -> impl Strategy<Value = Command> {
    prop_oneof![
        topic().prop_map(|topic| Command::DeleteTopic(DeleteTopic { topic })),
        group().prop_map(|group| Command::DeleteGroup(DeleteGroup { group })),
        (group(), any::<bool>())
            .prop_map(|(group, enabled)| Command::SwitchGroup(SwitchGroup { group, enabled })),
        (quota_target(), any::<u64>(), any::<u64>()).prop_map(
            |(of, messages_per_second, bytes_per_second)| {
                let quota = Quota { messages_per_second, bytes_per_second };
                Command::PutQuota(PutQuota { of, quota })
            }
        ),
        (topic(), any::<u64>(), any::<u64>()).prop_map(|(topic, ms, bytes)| {
            Command::PutRetention(PutRetention { topic, retention: Retention { ms, bytes } })
        }),
        (topic(), queue(), offset()).prop_map(|(topic, queue, to)| Command::Expire(Expire {
            topic,
            queue,
            to
        })),
        topic().prop_map(|topic| Command::CloseQueues(CloseQueues { topic })),
        topic().prop_map(|topic| Command::RetireTopic(RetireTopic { topic })),
        Just(Command::Mark(Mark)),
        (any::<u64>(), "\\PC{0,20}", proptest::option::of("\\PC{0,20}")).prop_map(
            |(version, key, value)| {
                Command::PutLiveSetting(PutLiveSetting { version, key, value })
            }
        ),
    ]
}

fn put_setting() -> impl Strategy<Value = Command> {
    let setting = prop_oneof![
        (group(), any::<u32>()).prop_map(|(group, max_attempts)| {
            let config = GroupConfig { max_attempts, ..GroupConfig::default() };
            Setting::Group(PutGroup { group, config })
        }),
        (group(), any::<bool>())
            .prop_map(|(group, enabled)| Setting::Switch(SwitchGroup { group, enabled })),
        (quota_target(), any::<u64>()).prop_map(|(of, messages_per_second)| {
            let quota = Quota { messages_per_second, bytes_per_second: 0 };
            Setting::Quota(PutQuota { of, quota })
        }),
        (topic(), any::<u64>()).prop_map(|(topic, ms)| {
            Setting::Retention(PutRetention { topic, retention: Retention { ms, bytes: 0 } })
        }),
    ];
    (any::<u64>(), setting)
        .prop_map(|(version, setting)| Command::PutSetting(PutSetting { version, setting }))
}

fn reset_to() -> impl Strategy<Value = ResetTo> {
    prop_oneof![Just(ResetTo::Begin), Just(ResetTo::End), offset().prop_map(ResetTo::Offset)]
}

prop_compose! {
    fn orphan()(transaction: u64, checks: u32) -> Orphan {
        Orphan { transaction, checks }
    }
}

fn reference() -> impl Strategy<Value = Reference> {
    prop_oneof![
        (topic(), queue(), offset()).prop_map(|(topic, queue, offset)| Reference::Entry {
            topic,
            queue,
            offset
        }),
        (any::<u64>(), any::<u64>())
            .prop_map(|(due, number)| Reference::Timer(TimerId { due: Timestamp(due), number })),
        any::<u64>().prop_map(Reference::Half),
    ]
}

prop_compose! {
    fn carried()(from: u64, references in few(reference()), bytes: Vec<u8>) -> RelocatedMessage {
        RelocatedMessage { from: LogOffset(from), references, bytes: bytes.into() }
    }
}

fn command() -> impl Strategy<Value = Command> {
    let group_config = (any::<bool>(), any::<u32>(), few(any::<u64>())).prop_map(
        |(fifo, max_attempts, steps_ms)| GroupConfig {
            fifo,
            max_attempts,
            backoff: Backoff::Customized { steps_ms },
        },
    );
    prop_oneof![
        (topic(), topic_config(), any::<bool>()).prop_map(|(topic, config, create_only)| {
            Command::PutTopic(PutTopic { topic, config, create_only })
        }),
        (group(), group_config)
            .prop_map(|(group, config)| Command::PutGroup(PutGroup { group, config })),
        (topic(), queue(), prop::collection::vec(new_message(), 1..5)).prop_map(
            |(topic, queue, messages)| Command::Append(Append { topic, queue, messages })
        ),
        (topic(), queue(), prop::collection::vec((any::<u64>(), new_message()), 1..5)).prop_map(
            |(topic, queue, messages)| {
                let delayed = |(due, message)| DelayedMessage { due: Timestamp(due), message };
                let messages = messages.into_iter().map(delayed).collect();
                Command::AppendDelayed(AppendDelayed { topic, queue, messages })
            }
        ),
        any::<u32>().prop_map(|most| Command::Fire(Fire { most })),
        (topic(), any::<u64>(), any::<u64>()).prop_map(|(topic, due, number)| {
            let timer = TimerId { due: Timestamp(due), number };
            Command::Recall(Recall { topic, timer })
        }),
        (group(), topic(), client(), any::<bool>(), any::<u64>(), few(pick())).prop_map(
            |(group, topic, client, auto_renew, invisible_ms, picks)| {
                Command::Pop(Pop { group, topic, client, auto_renew, invisible_ms, picks })
            }
        ),
        (group(), topic(), few(handle())).prop_map(|(group, topic, handles)| Command::Ack(Ack {
            group,
            topic,
            handles
        })),
        (group(), topic(), handle(), any::<u64>()).prop_map(
            |(group, topic, handle, invisible_ms)| {
                Command::ChangeInvisible(ChangeInvisible { group, topic, handle, invisible_ms })
            }
        ),
        (group(), topic(), queue(), client(), any::<u64>(), any::<u64>()).prop_map(
            |(group, topic, queue, client, since, invisible_ms)| {
                let trusted_since = Timestamp(since);
                Command::Renew(Renew { group, topic, queue, client, trusted_since, invisible_ms })
            }
        ),
        administration(),
        put_setting(),
        (client(), group(), any::<u64>()).prop_map(|(client, group, after_ms)| {
            Command::Release(Release { client, group, after_ms })
        }),
        (group(), topic(), few((handle(), any::<u64>(), any::<u32>()))).prop_map(
            |(group, topic, back)| {
                let returned = |(handle, since, attempt)| {
                    let since = Timestamp(since);
                    RequeuedDelivery { handle, since, attempt }
                };
                let deliveries = back.into_iter().map(returned).collect();
                Command::Requeue(Requeue { group, topic, deliveries })
            }
        ),
        (group(), topic(), queue(), offset()).prop_map(|(group, topic, queue, offset)| {
            Command::CommitOffset(CommitOffset { group, topic, queue, offset })
        }),
        (group(), topic(), few((queue(), reset_to()))).prop_map(|(group, topic, queues)| {
            Command::ResetOffsets(ResetOffsets { group, topic, queues })
        }),
        (group(), topic(), queue(), any::<u64>()).prop_map(|(group, topic, queue, reset)| {
            Command::FollowReset(FollowReset { group, topic, queue, reset })
        }),
        (topic(), queue(), client(), any::<u64>(), new_message()).prop_map(
            |(topic, queue, client, first_check_ms, message)| {
                Command::AppendHalf(AppendHalf { topic, queue, client, first_check_ms, message })
            }
        ),
        (any::<u64>(), any::<bool>(), any::<bool>()).prop_map(|(transaction, commit, admin)| {
            let verdict = if commit { Verdict::Commit } else { Verdict::Rollback };
            let by = if admin { Resolver::Administrator } else { Resolver::Producer };
            Command::EndTransaction(EndTransaction { transaction, verdict, by })
        }),
        (any::<u64>(), few(orphan())).prop_map(|(next_ms, orphans)| {
            Command::CheckTransactions(CheckTransactions { next_ms, orphans })
        }),
        few(orphan()).prop_map(|orphans| Command::ParkTransactions(ParkTransactions { orphans })),
        few(carried()).prop_map(|messages| Command::Relocate(Relocate { messages })),
        few(any::<u64>()).prop_map(|transactions| {
            Command::ExpireTransactions(ExpireTransactions { transactions })
        }),
    ]
}

proptest! {
    #[test]
    fn a_command_is_decoded_as_it_was_encoded(command in command()) {
        prop_assert_eq!(Command::decode(joined(&command)), Ok(command));
    }

    #[test]
    fn a_command_that_ends_early_is_refused(command in command(), cut: prop::sample::Index) {
        let bytes = joined(&command);
        let cut = cut.index(bytes.len());
        prop_assert!(Command::decode(bytes.slice(..cut)).is_err());
    }

    #[test]
    fn bytes_after_a_command_are_refused(command in command(), more in 1..9_usize) {
        let mut bytes = BytesMut::from(joined(&command));
        bytes.extend(std::iter::repeat_n(0, more));
        let refused = Command::decode(bytes.freeze());
        prop_assert_eq!(refused, Err(DecodeError::Trailing { bytes: more }));
    }

    #[test]
    fn arbitrary_bytes_do_no_harm(tag in prop_oneof![0..10_u8, 40..44_u8, 75..77_u8], bytes: Vec<u8>) {
        let _either_way = Command::decode([&[tag], &bytes[..]].concat().into());
    }

    /// Any input that still decodes is canonical: it re-encodes to the same bytes.
    #[test]
    fn a_flipped_byte_does_no_harm(command in command(), place: prop::sample::Index, flip in 1..=255_u8) {
        let mut bytes = joined(&command).to_vec();
        let place = place.index(bytes.len());
        bytes[place] ^= flip;
        if let Ok(other) = Command::decode(bytes.clone().into()) {
            prop_assert_eq!(joined(&other), bytes);
        }
    }
}

#[test]
fn messages_are_not_copied() {
    let body = Bytes::from(vec![7; 1000]);
    let message = NewMessage { tag_hash: 0, key_hashes: vec![], dedupe: None, bytes: body.clone() };
    let append = Append { topic: "t".parse().unwrap(), queue: QueueId(0), messages: vec![message] };
    let parts = Command::Append(append.clone()).encode();
    assert_eq!(parts[1].as_ptr(), body.as_ptr());

    let entry = joined(&Command::Append(append));
    let Ok(Command::Append(decoded)) = Command::decode(entry.clone()) else {
        panic!("it is an append");
    };
    assert_eq!(decoded.messages[0].bytes.as_ptr(), entry.slice(entry.len() - 1000..).as_ptr());
}

#[test]
fn an_append_without_messages_is_refused() {
    let append = Append { topic: "t".parse().unwrap(), queue: QueueId(0), messages: vec![] };
    let refused = Command::decode(joined(&Command::Append(append)));
    assert_eq!(refused, Err(DecodeError::NoMessages));
}

#[test]
fn an_unknown_tag_is_named() {
    let refused = Command::decode(Bytes::from_static(&[99, 1, 2]));
    assert_eq!(refused, Err(DecodeError::UnknownTag { tag: 99 }));
}

#[test]
fn a_name_that_the_edge_refuses_is_refused_in_the_log_too() {
    let bytes = Bytes::from_static(b"\x08\0\x01c\0\x02a b\0\0\0\0\0\0\0\x01");
    assert!(matches!(Command::decode(bytes), Err(DecodeError::Name(_))));
}
