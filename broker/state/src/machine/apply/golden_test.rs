//! The golden bytes of commands.
//!
//! Changing a byte would make existing logs unreadable: a new layout needs a new tag.

use bytes::Bytes;
use commitlog::position::LogOffset;
use proto::lite::TopicAttributes;
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2};

use super::codec_test::joined;
use super::mark::Mark;
use super::table::{self, Command};
use crate::machine::base::TimerId;
use crate::machine::base::level::RaiseLevel;
use crate::machine::catalog::commands::deletions::{DeletionSubject, MissedDeletion};
use crate::machine::catalog::commands::groups::Backoff;
use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::settings::Setting;
use crate::machine::catalog::commands::spec::{Route, RouteKeys, Versioned};
use crate::machine::catalog::commands::topics::QueueCounts;
use crate::machine::catalog::{
    AddSubscriptions, DeleteGroup, DeleteTopic, GroupConfig, PutGroup, PutLiveSetting, PutQuota,
    PutRetention, PutSetting, PutTopic, PutTopicSpec, Quota, QuotaTarget, Subscribe, SwitchGroup,
    TopicConfig,
};
use crate::machine::dead_letters::{
    DeadLetterExpired, FailureCommand, Redrive, RedriveToGroup, ResendMessage, SendBack,
    WithMessage,
};
use crate::machine::offsets::commands::ResetTo;
use crate::machine::offsets::{CommitOffset, FollowReset, ResetOffsets};
use crate::machine::pop::Pop;
use crate::machine::pop::commands::{Pick, Redelivery};
use crate::machine::queues::{Append, NewMessage, Retry};
use crate::machine::replay::{CloseQueues, RecordDeletion, RetireTopic};
use crate::machine::retention::commands::RelocatedMessage;
use crate::machine::retention::{
    Expire, ExpireUnread, ForgetTopic, KeepUnread, RecordActivity, Reference, ReleaseSegments,
    Relocate,
};
use crate::machine::rollouts::UpdateSetAside;
use crate::machine::rollouts::commands::SetAsideAction;
use crate::machine::subscriptions::commands::RequeuedDelivery;
use crate::machine::subscriptions::{Ack, ChangeInvisible, Handle, Release, Renew, Requeue};
use crate::machine::timers::commands::DelayedMessage;
use crate::machine::timers::{AppendDelayed, Fire, Recall};
use crate::machine::transactions::commands::Orphan;
use crate::machine::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, ParkTransactions, Resolver,
    Verdict,
};
use crate::machine::users::PutUser;
use crate::store::TopicId;

#[test]
fn golden() {
    let topic: Topic = "t".parse().unwrap();
    let group: ConsumerGroup = "g".parse().unwrap();
    let client: ClientId = "c".parse().unwrap();
    let queue = QueueId(2);
    let handle = Handle { queue, offset: QueueOffset(3), delivery: 4 };

    let config = TopicConfig {
        queues: 8,
        permission: v2::Permission::ReadWrite,
        accepts: vec![v2::MessageType::Normal, v2::MessageType::Delay],
        placement: vec![("b".parse().unwrap(), 8)],
        version: 9,
    };
    check(
        &Command::PutTopic(PutTopic { topic: topic.clone(), config, create_only: true }),
        "01 0001 74 01 00000008 04 02 01 03 0001 0001 62 00000008 0000000000000009",
    );
    let config = GroupConfig {
        fifo: true,
        max_attempts: 3,
        backoff: Backoff::Customized { steps_ms: vec![16] },
    };
    check(
        &Command::PutGroup(PutGroup { group: group.clone(), config }),
        "02 0001 67 01 00000003 00 01 0000000000000010",
    );
    let first = NewMessage {
        tag_hash: 5,
        key_hashes: vec![6],
        dedupe: Some(7),
        bytes: Bytes::from_static(b"one"),
    };
    let second = NewMessage {
        tag_hash: 0,
        key_hashes: vec![],
        dedupe: None,
        bytes: Bytes::from_static(b"two!"),
    };
    check(
        &Command::Append(Append { topic: topic.clone(), queue, messages: vec![first, second] }),
        "03 0001 74 00000002 0002 \
         00000003 0000000000000005 01 00000000000000000000000000000007 01 0000000000000006 \
         00000004 0000000000000000 00 00 6f6e65 74776f21",
    );
    let pick = Pick {
        queue,
        from: QueueOffset(3),
        to: QueueOffset(5),
        fresh: vec![QueueOffset(4)],
        again: vec![Redelivery { offset: QueueOffset(1), delivery: 6 }],
    };
    check(
        &Command::Pop(Pop {
            group: group.clone(),
            topic: topic.clone(),
            client: client.clone(),
            auto_renew: true,
            invisible_ms: 7,
            picks: vec![pick],
        }),
        "04 0001 67 0001 74 0001 63 01 0000000000000007 0001 \
         00000002 0000000000000003 0000000000000005 0001 0000000000000004 \
         0001 0000000000000001 0000000000000006",
    );
    check(
        &Command::Ack(Ack { group: group.clone(), topic: topic.clone(), handles: vec![handle] }),
        "05 0001 67 0001 74 0001 00000002 0000000000000003 0000000000000004",
    );
    check(
        &Command::ChangeInvisible(ChangeInvisible {
            group: group.clone(),
            topic: topic.clone(),
            handle,
            invisible_ms: 5,
        }),
        "06 0001 67 0001 74 00000002 0000000000000003 0000000000000004 0000000000000005",
    );
    check(
        &Command::Renew(Renew {
            group: group.clone(),
            topic,
            queue,
            client: client.clone(),
            trusted_since: Timestamp(6),
            invisible_ms: 5,
        }),
        "07 0001 67 0001 74 00000002 0001 63 0000000000000006 0000000000000005",
    );
    let returned = RequeuedDelivery { handle, since: Timestamp(6), attempt: 1 };
    check(
        &Command::Requeue(Requeue {
            group: group.clone(),
            topic: "t".parse().unwrap(),
            deliveries: vec![returned],
        }),
        "50 0001 67 0001 74 0001 00000002 0000000000000003 0000000000000004 \
         0000000000000006 00000001",
    );
    check(&Command::RaiseLevel(RaiseLevel { level: 1 }), "5f 00000001");
    check(
        &Command::Release(Release { client, group, after_ms: 5 }),
        "08 0001 63 0001 67 0000000000000005",
    );
}

#[test]
fn golden_retention() {
    let entry =
        Reference::Entry { topic: "t".parse().unwrap(), queue: QueueId(2), offset: QueueOffset(3) };
    let timer = Reference::Timer(TimerId { due: Timestamp(4), number: 5 });
    let message = |from, references, bytes| RelocatedMessage {
        from: LogOffset(from),
        references,
        bytes: Bytes::from_static(bytes),
    };
    let messages =
        vec![message(1, vec![entry, timer], b"ab"), message(6, vec![Reference::Half(7)], b"c")];
    check(
        &Command::Relocate(Relocate { messages }),
        "4b 0002 \
         0000000000000001 00000002 0002 00 0001 74 00000002 0000000000000003 \
         01 0000000000000004 0000000000000005 \
         0000000000000006 00000001 0001 02 0000000000000007 6162 63",
    );
    let expire = ExpireTransactions { transactions: vec![8] };
    check(&Command::ExpireTransactions(expire), "4c 0001 0000000000000008");
}

#[test]
fn golden_timers() {
    let topic: Topic = "t".parse().unwrap();
    let message = NewMessage {
        tag_hash: 3,
        key_hashes: vec![4],
        dedupe: Some(5),
        bytes: Bytes::from_static(b"ab"),
    };
    let plain = NewMessage {
        tag_hash: 0,
        key_hashes: vec![],
        dedupe: None,
        bytes: Bytes::from_static(b"c"),
    };
    let messages = vec![
        DelayedMessage { due: Timestamp(9), message },
        DelayedMessage { due: Timestamp(0), message: plain },
    ];
    check(
        &Command::AppendDelayed(AppendDelayed {
            topic: topic.clone(),
            queue: QueueId(2),
            messages,
        }),
        "1e 0001 74 00000002 0002 \
         0000000000000009 00000002 0000000000000003 01 00000000000000000000000000000005 01 \
         0000000000000004 \
         0000000000000000 00000001 0000000000000000 00 00 6162 63",
    );
    check(&Command::Fire(Fire { most: 7 }), "1f 00000007");
    let timer = TimerId { due: Timestamp(1), number: 2 };
    check(
        &Command::Recall(Recall { topic, timer }),
        "20 0001 74 0000000000000001 0000000000000002",
    );
}

#[test]
fn golden_offsets() {
    let topic: Topic = "t".parse().unwrap();
    let group: ConsumerGroup = "g".parse().unwrap();
    let queue = QueueId(2);
    let offset = QueueOffset(3);
    check(
        &Command::CommitOffset(CommitOffset {
            group: group.clone(),
            topic: topic.clone(),
            queue,
            offset,
        }),
        "32 0001 67 0001 74 00000002 0000000000000003",
    );
    let queues = vec![
        (QueueId(0), ResetTo::Begin),
        (QueueId(1), ResetTo::End),
        (queue, ResetTo::Offset(offset)),
    ];
    check(
        &Command::ResetOffsets(ResetOffsets { group: group.clone(), topic: topic.clone(), queues }),
        "33 0001 67 0001 74 0003 00000000 00 00000001 01 00000002 02 0000000000000003",
    );
    check(
        &Command::FollowReset(FollowReset { group, topic, queue, reset: 4 }),
        "34 0001 67 0001 74 00000002 0000000000000004",
    );
}

#[test]
fn golden_transactions() {
    let message = NewMessage {
        tag_hash: 5,
        key_hashes: vec![6],
        dedupe: Some(7),
        bytes: Bytes::from_static(b"one"),
    };
    check(
        &Command::AppendHalf(AppendHalf {
            topic: "t".parse().unwrap(),
            queue: QueueId(2),
            client: "c".parse().unwrap(),
            first_check_ms: 6,
            message,
        }),
        "28 0001 74 00000002 0001 63 0000000000000006 \
         00000003 0000000000000005 01 00000000000000000000000000000007 01 0000000000000006 6f6e65",
    );
    let end = |verdict, by| Command::EndTransaction(EndTransaction { transaction: 7, verdict, by });
    check(&end(Verdict::Commit, Resolver::Producer), "29 0000000000000007 01 00");
    check(&end(Verdict::Rollback, Resolver::Administrator), "29 0000000000000007 02 01");
    let orphans = vec![Orphan { transaction: 7, checks: 2 }];
    check(
        &Command::CheckTransactions(CheckTransactions { next_ms: 3, orphans: orphans.clone() }),
        "2a 0000000000000003 0001 0000000000000007 00000002",
    );
    check(
        &Command::ParkTransactions(ParkTransactions { orphans }),
        "2b 0001 0000000000000007 00000002",
    );
}

#[test]
fn golden_administration() {
    let topic: Topic = "t".parse().unwrap();
    let group: ConsumerGroup = "g".parse().unwrap();
    let quota = Quota { messages_per_second: 1, bytes_per_second: 2 };
    let client = QuotaTarget::Client("c".parse().unwrap());
    let queue = QueueId(2);
    let to = QueueOffset(3);
    let retention = Retention { ms: 4, bytes: 5 };
    let cases = [
        (Command::DeleteTopic(DeleteTopic { topic: topic.clone() }), "3c 0001 74"),
        (Command::DeleteGroup(DeleteGroup { group: group.clone() }), "3d 0001 67"),
        (
            Command::SwitchGroup(SwitchGroup { group: group.clone(), enabled: true }),
            "3e 0001 67 01",
        ),
        (
            Command::PutQuota(PutQuota { of: QuotaTarget::Topic(topic.clone()), quota }),
            "3f 00 0001 74 0000000000000001 0000000000000002",
        ),
        (
            Command::PutQuota(PutQuota { of: QuotaTarget::Group(group), quota }),
            "3f 01 0001 67 0000000000000001 0000000000000002",
        ),
        (
            Command::PutQuota(PutQuota { of: client, quota }),
            "3f 02 0001 63 0000000000000001 0000000000000002",
        ),
        (
            Command::PutRetention(PutRetention { topic: topic.clone(), retention }),
            "40 0001 74 0000000000000004 0000000000000005",
        ),
        (
            Command::Expire(Expire { topic: topic.clone(), queue, to }),
            "41 0001 74 00000002 0000000000000003",
        ),
        (Command::CloseQueues(CloseQueues { topic: topic.clone() }), "42 0001 74"),
        (
            Command::PutSetting(PutSetting {
                version: 9,
                setting: Setting::Retention(PutRetention { topic: topic.clone(), retention }),
            }),
            "55 0000000000000009 40 0001 74 0000000000000004 0000000000000005",
        ),
        (Command::RetireTopic(RetireTopic { topic }), "56 0001 74"),
        (
            Command::PutLiveSetting(PutLiveSetting {
                version: 9,
                key: "k".into(),
                value: Some("v".into()),
            }),
            "69 0000000000000009 0001 6b 01 0001 76",
        ),
        (
            Command::PutLiveSetting(PutLiveSetting { version: 9, key: "k".into(), value: None }),
            "69 0000000000000009 0001 6b 00",
        ),
        (Command::Mark(Mark), "5a"),
    ];
    cases.iter().for_each(|(command, expected)| check(command, expected));
}

#[test]
fn golden_settings() {
    let group: ConsumerGroup = "g".parse().unwrap();
    let backoff = Backoff::Exponential { initial_ms: 2, max_ms: 3, multiplier: 4 };
    let config = GroupConfig { fifo: false, max_attempts: 5, backoff };
    let quota = Quota { messages_per_second: 1, bytes_per_second: 2 };
    let cases = [
        (
            Setting::Group(PutGroup { group: group.clone(), config }),
            "02 0001 67 00 00000005 01 0000000000000002 0000000000000003 00000004",
        ),
        (Setting::Switch(SwitchGroup { group: group.clone(), enabled: true }), "3e 0001 67 01"),
        (
            Setting::Quota(PutQuota { of: QuotaTarget::Group(group), quota }),
            "3f 01 0001 67 0000000000000001 0000000000000002",
        ),
    ];

    for (setting, expected) in cases {
        let command = Command::PutSetting(PutSetting { version: 9, setting });
        check(&command, &format!("55 0000000000000009 {expected}"));
    }
}

#[test]
fn golden_topic_spec() {
    let config = TopicConfig {
        queues: 1,
        permission: v2::Permission::ReadWrite,
        accepts: vec![v2::MessageType::Normal],
        placement: vec![("b".parse().unwrap(), 2)],
        version: 3,
    };
    let route = Route {
        config,
        counts: QueueCounts { read: 5, write: 6, permission: v2::Permission::Read },
        options: Some("o".into()),
        other_hosts: "h".into(),
        keys: Some(RouteKeys { broker: "c".parse().unwrap(), encoded: "k".into() }),
    };
    let attributes = TopicAttributes { expiration_s: 11, quota: 12 };
    let spec = PutTopicSpec {
        topic: "t".parse().unwrap(),
        create_only: true,
        is_copy: false,
        route: Some(route),
        retention: Some(Versioned { version: 7, value: Retention { ms: 8, bytes: 9 } }),
        attributes: Some(Versioned { version: 10, value: attributes }),
    };

    check(
        &Command::PutTopicSpec(spec.into()),
        "b7 0001 74 01 00 \
         01 00000001 04 01 01 0001 0001 62 00000002 0000000000000003 00000005 00000006 02 \
         01 0001 6f 0001 68 01 0001 63 00000001 6b \
         01 0000000000000007 0000000000000008 0000000000000009 \
         01 000000000000000a 0000000b 0000000c",
    );
}

#[test]
fn golden_missed_deletion() {
    let subject = DeletionSubject::Topic("t".parse().unwrap());
    let deletion = MissedDeletion { version: 2, time: Timestamp(3) };
    check(
        &Command::RecordDeletion(RecordDeletion { subject, deletion, catches_up: true }),
        "d3 00 0001 74 0000000000000002 0000000000000003 01",
    );
}

#[test]
fn golden_set_aside() {
    for (action, byte) in [(SetAsideAction::Add, "00"), (SetAsideAction::Remove, "01")] {
        let update = UpdateSetAside {
            group: "g".parse().unwrap(),
            topic: "t".parse().unwrap(),
            queue: QueueId(2),
            action,
            offsets: vec![QueueOffset(3)],
        };
        let expected = format!("ca 0001 67 0001 74 00000002 {byte} 0001 0000000000000003");
        check(&Command::UpdateSetAside(update), &expected);
    }
}

#[test]
fn golden_failures_with_a_message() {
    let group = || "g".parse().unwrap();
    let topic = || "t".parse().unwrap();
    let queue = QueueId(2);
    let offset = QueueOffset(3);
    let expired = DeadLetterExpired { group: group(), topic: topic(), handles: vec![] };
    let resend = ResendMessage { group: group(), topic: topic(), queue, offset };
    let send_back = SendBack {
        group: group(),
        topic: topic(),
        queue,
        offset,
        delay_ms: None,
        retry: Retry { reconsume_times: 4, origin_id: "o".parse().unwrap() },
        dedupe: None,
        key_hashes: vec![],
    };
    let cases = [
        (FailureCommand::Expired(expired), "01 0001 67 0001 74 0000"),
        (
            FailureCommand::SendBack(send_back),
            "02 0001 67 0001 74 00000002 0000000000000003 00 00000004 0001 6f 00 00",
        ),
        (FailureCommand::Resend(resend), "03 0001 67 0001 74 00000002 0000000000000003"),
    ];

    for (command, inner) in cases {
        let entry = (TopicId(1), queue, offset);
        let with_message = WithMessage { command, entry, tag_hash: 6, bytes: "m".into() };
        check(
            &Command::WithMessage(with_message.into()),
            &format!("b0 {inner} 00000001 00000002 0000000000000003 0000000000000006 00000001 6d"),
        );
    }
}

pub(super) fn check(command: &Command, expected: &str) {
    let hex = hex::encode(joined(command));
    assert_eq!(hex, expected.replace(' ', ""), "{command:?}");
    assert_eq!(Command::decode(joined(command)).as_ref(), Ok(command));
}

#[test]
fn commands_of_level_2() {
    let group = || "g".parse().unwrap();
    let topic = || "t".parse().unwrap();
    let queue = QueueId(1);
    let offset = QueueOffset(2);
    let handles = vec![Handle { queue, offset, delivery: 3 }];
    let expired = DeadLetterExpired { group: group(), topic: topic(), handles };
    check(
        &Command::DeadLetterExpired(expired),
        "17 0001 67 0001 74 0001 00000001 0000000000000002 0000000000000003",
    );
    let redrive = Redrive { topic: topic(), queue, from: offset, count: 3 };
    let redrive = RedriveToGroup { group: group(), redrive };
    check(
        &Command::RedriveToGroup(redrive),
        "18 0001 67 0001 74 00000001 0000000000000002 00000003",
    );
    assert_eq!([0x17, 0x18].map(table::level_of), [2, 2]);
}

#[test]
fn commands_of_level_3() {
    let account = proto::users::Account {
        secret: Some(proto::users::Secret { key: "s".into() }),
        super_user: true,
        ..Default::default()
    };
    let record = proto::users::Record { name: "a".into(), version: 9, account: Some(account) };
    check(
        &Command::PutUser(PutUser { record, base_version: 8 }),
        "6e 0000000000000008 0e 0a0161 1009 1a07 0a030a0173 1001",
    );
    assert_eq!(table::level_of(0x6e), 3);
}

#[test]
fn commands_of_level_12() {
    let group = || "g".parse().unwrap();
    let topic = || "t".parse().unwrap();

    let release = ReleaseSegments { below: LogOffset(258) };
    check(&Command::ReleaseSegments(release), "e0 0000000000000102");

    let expire = Expire { topic: topic(), queue: QueueId(1), to: QueueOffset(2) };
    check(
        &Command::ExpireUnread(ExpireUnread { expire, unread: vec![(group(), 3)] }),
        "e1 0001 74 00000001 0000000000000002 0001 0001 67 0000000000000003",
    );

    let subscribe = Subscribe { group: group(), topic: topic(), since: Timestamp(4) };
    let keep = KeepUnread(AddSubscriptions(vec![subscribe]));
    check(&Command::KeepUnread(keep), "e2 0001 0001 67 0001 74 0000000000000004");

    let forget = ForgetTopic { group: group(), topic: topic() };
    check(&Command::ForgetTopic(forget), "e3 0001 67 0001 74");

    let activity = RecordActivity { groups: vec![(group(), Timestamp(5))] };
    check(&Command::RecordActivity(activity), "e4 0001 0001 67 0000000000000005");

    assert_eq!([0xe0, 0xe1, 0xe2, 0xe3, 0xe4].map(table::level_of), [12; 5]);
}
