//! A missed deletion takes effect only if it costs nothing that came after it.

use proto::{QueueId, QueueOffset, Timestamp};

use crate::machine::apply::script::{Script, config, delayed, group, message, put_topic, topic};
use crate::machine::base::level::{CATCH_UP, RaiseLevel};
use crate::machine::placement::send_test;
use crate::machine::{
    Command, DeletionSubject, EndHistory, Expire, GroupConfig, MissedDeletion, Outcome, PutGroup,
    PutSetting, Quota, QuotaTarget, RecordDeletion, Setting,
};

const BEFORE: u64 = 1000;
const DELETED: u64 = 2000;
const AFTER: u64 = 3000;
const RETURNED: u64 = 4000;

fn record(subject: DeletionSubject, catches_up: bool) -> Command {
    let deletion = MissedDeletion { version: DELETED, time: Timestamp(DELETED) };
    Command::RecordDeletion(RecordDeletion { subject, deletion, catches_up })
}

/// A broker group whose topic has a message and a half message from before the deletion.
fn lagging() -> Script {
    let mut script = Script::with_queues(2);
    script.at(BEFORE).execute(Command::RaiseLevel(RaiseLevel { level: CATCH_UP }));
    script.appends(0, &[message("old")]);
    script.appends_half(message("old"));
    script
}

/// Returns whether the topic is still there.
fn catch_up(script: &mut Script) -> bool {
    let outcome = script.at(RETURNED).execute(record(DeletionSubject::Topic(topic()), true));
    assert_eq!(outcome, Outcome::Done);
    script.state.topic(&topic()).is_some()
}

#[test]
fn golden() {
    let command = record(DeletionSubject::Group(group()), true);
    let bytes = command.encode().concat();
    let expected = "d3 01 0005 6175646974 00000000000007d0 00000000000007d0 01";

    assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
    assert_eq!(Command::decode(bytes.into()), Ok(command));
}

#[test]
fn an_unused_topic_is_deleted_and_later_changes_of_its_name_are_still_copied() {
    let mut script = lagging();
    assert!(!catch_up(&mut script));

    let digest = script.state.digest();
    let state = script.restarted().state;
    assert_eq!(state.digest(), digest);

    let quota = Quota { messages_per_second: 1, bytes_per_second: 0 };
    let lacks = |version| state.catalog.lacks_quota(&QuotaTarget::Topic(topic()), quota, version);
    assert_eq!([BEFORE, AFTER].map(lacks), [false, true]);
}

#[test]
fn anything_after_the_deletion_keeps_the_topic() {
    let events: [fn(&mut Script); 5] = [
        |script| _ = script.appends(1, &[message("new")]),
        |script| _ = script.appends_half(message("new")),
        |script| _ = script.delays(&[delayed(2 * RETURNED, message("new"))]),
        |script| _ = script.execute(put_topic("orders", config(2, AFTER))),
        |script| _ = script.execute(Command::EndHistory(EndHistory::default())),
    ];

    for (number, event) in events.into_iter().enumerate() {
        let mut script = lagging();
        event(script.at(AFTER));
        assert!(catch_up(&mut script), "event {number}");
    }
}

#[test]
fn a_topic_that_deduplicates_stays_because_it_may_have_acknowledged_a_repeat() {
    let mut script = lagging();
    send_test::put(&mut script, 4, "keys", 1000);

    assert!(catch_up(&mut script));
}

#[test]
fn a_restore_before_the_deletion_does_not_keep_the_topic() {
    let mut script = lagging();
    script.execute(Command::EndHistory(EndHistory::default()));
    script.appends(0, &[message("old")]);

    assert!(!catch_up(&mut script));
}

#[test]
fn a_kept_topic_stays_after_its_later_messages_have_expired() {
    let mut script = lagging();
    script.at(AFTER).appends(1, &[message("new")]);
    assert!(catch_up(&mut script));

    let mut script = script.restarted();
    let expire = Expire { topic: topic(), queue: QueueId(1), to: QueueOffset(1) };
    script.execute(Command::Expire(expire));
    assert!(catch_up(&mut script));
}

#[test]
fn a_consumer_group_is_deleted_unless_the_leader_objects_or_it_was_changed() {
    let cases = [(BEFORE, true, false), (BEFORE, false, true), (AFTER, true, true)];
    for (version, catches_up, stays) in cases {
        let mut script = lagging();
        let setting = Setting::Group(PutGroup { group: group(), config: GroupConfig::default() });
        script.execute(Command::PutSetting(PutSetting { version, setting }));

        script.at(RETURNED).execute(record(DeletionSubject::Group(group()), catches_up));
        assert_eq!(script.state.group(&group()).is_some(), stays, "{version}, {catches_up}");
    }
}
