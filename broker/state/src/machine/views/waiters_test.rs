//! Tests of who waits for messages, and of the commands that change it.

use prost::Message as _;
use proto::admin::GroupOptions;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::apply::script::{Script, commit, group, handle, message, topic};
use crate::machine::{
    AddSubscriptions, Command, CommitOffset, DeadLetter, DeleteGroup, Expire, ExpireUnread,
    ForgetTopic, KeepUnread, PutGroupOptions, RecordActivity, Redrive, Subscribe,
};

const QUEUE: QueueId = QueueId(0);

fn waited_from(script: &Script, topic: &Topic, queue: QueueId) -> Vec<u64> {
    script.state.waiters(topic, queue).iter().map(|waiter| waiter.from.0).collect()
}

fn subscription() -> AddSubscriptions {
    AddSubscriptions(vec![Subscribe { group: group(), topic: topic(), since: Timestamp(0) }])
}

#[test]
fn an_offset_in_one_queue_holds_all_queues() {
    let mut script = Script::with_queues(2);
    for queue in 0..2 {
        script.appends(queue, &vec![message("x"); 3]);
    }
    script.execute(Command::AddSubscriptions(subscription()));
    assert_eq!(waited_from(&script, &topic(), QUEUE), [0; 0], "it has never committed");

    script.execute(commit(0, 2));
    let script = script.restarted();
    assert_eq!(waited_from(&script, &topic(), QUEUE), [2]);
    assert_eq!(waited_from(&script, &topic(), QueueId(1)), [0]);
}

#[test]
fn a_consumer_group_can_wait_before_it_has_an_offset() {
    let mut script = Script::with_messages(2);
    script.execute(Command::KeepUnread(KeepUnread(subscription())));
    let digest = script.state.digest();

    let script = script.restarted();
    assert_eq!(script.state.digest(), digest);
    assert_eq!(waited_from(&script, &topic(), QUEUE), [0]);
    assert_eq!(script.state.committed_offset(&group(), &topic(), QUEUE), None);
}

#[test]
fn an_unacknowledged_message_is_awaited() {
    let mut script = Script::with_messages(5);
    let held = script.pops_range(0..4);
    script.acks(&[handle(&held[0]), handle(&held[2])]);

    assert_eq!(waited_from(&script, &topic(), QUEUE), [1]);
    assert_eq!(script.state.awaited_below(&topic(), QUEUE, QueueOffset(5))[&group()], 3);
    assert!(script.state.awaited_below(&topic(), QUEUE, QueueOffset(1)).is_empty());
}

#[test]
fn a_deleted_consumer_group_whose_offsets_are_left_waits_for_nothing() {
    let mut script = Script::with_messages(3);
    script.execute(commit(0, 1));
    let options = GroupOptions { deleted: true, ..Default::default() }.encode_to_vec().into();
    script.execute(Command::PutGroupOptions(PutGroupOptions { group: group(), options }));

    assert_eq!(script.state.committed_offset(&group(), &topic(), QUEUE), Some(QueueOffset(1)));
    assert_eq!(waited_from(&script, &topic(), QUEUE), [0; 0]);
}

#[test]
fn dead_letters_wait_until_they_are_redriven_or_consumed() {
    let mut script = Script::with_messages(3);
    for granted in script.pops_range(0..3) {
        let dead = DeadLetter { group: group(), topic: topic(), handle: handle(&granted) };
        script.execute(Command::DeadLetter(dead));
    }
    let letters: Topic = "%DLQ%audit".parse().unwrap();
    assert_eq!(waited_from(&script, &letters, QUEUE), [0]);

    let redrive = Redrive { topic: letters.clone(), queue: QUEUE, from: QueueOffset(0), count: 1 };
    script.execute(Command::Redrive(redrive));
    script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
    assert_eq!(waited_from(&script, &letters, QUEUE), [1]);

    let group = "monitor".parse().unwrap();
    let read = CommitOffset { group, topic: letters.clone(), queue: QUEUE, offset: QueueOffset(2) };
    script.execute(Command::CommitOffset(read));
    assert_eq!(waited_from(&script, &letters, QUEUE), [2, 2]);
}

#[test]
fn expired_unread_messages_are_counted_once() {
    let mut script = Script::with_messages(5);
    script.execute(commit(0, 1));
    let expire = Expire { topic: topic(), queue: QUEUE, to: QueueOffset(4) };
    let command = Command::ExpireUnread(ExpireUnread { expire, unread: vec![(group(), 3)] });
    script.execute(command.clone());
    script.execute(command);

    let mut script = script.restarted();
    assert_eq!(script.state.expired_unread_of(&group()), [(&topic(), 3)]);
    assert_eq!(waited_from(&script, &topic(), QUEUE), [4]);

    script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
    script.execute(commit(0, 4));
    assert_eq!(script.restarted().state.expired_unread(&group(), &topic()), 0);
}

#[test]
fn a_forgotten_topic_is_not_held() {
    let mut script = Script::with_messages(3);
    script.execute(Command::KeepUnread(KeepUnread(subscription())));
    script.pops_range(0..2);
    script.at(7).execute(Command::ForgetTopic(ForgetTopic { group: group(), topic: topic() }));
    let digest = script.state.digest();

    let script = script.restarted();
    assert_eq!(script.state.digest(), digest);
    assert_eq!(waited_from(&script, &topic(), QUEUE), [0; 0]);
    assert_eq!(script.state.forgotten_at(&topic()), Some(Timestamp(7)));
    assert!(script.state.group(&group()).is_some());
}

#[test]
fn the_last_activity_never_moves_back() {
    let mut script = Script::with_messages(1);
    script.execute(commit(0, 0));
    for time in [9, 4] {
        let groups = vec![(group(), Timestamp(time)), ("unknown".parse().unwrap(), Timestamp(1))];
        script.execute(Command::RecordActivity(RecordActivity { groups }));
    }

    assert_eq!(script.restarted().state.last_active(&group()), Some(Timestamp(9)));
}
