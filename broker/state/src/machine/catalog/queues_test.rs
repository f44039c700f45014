//! Changes of queues, subscriptions, and the removal of drained topics.

use commitlog::position::LogId;
use proto::{QueueId, QueueOffset, Timestamp, queues::STALE_ROUTE, v2::Permission};
use raft::{Entry, Payload};

use super::commands::groups::DeleteGroup;
use super::commands::topics::{
    AddSubscriptions, PutQueues, QueueCounts, RemoveDrainedTopic, Subscribe,
};
use crate::machine::DuePosition;
use crate::machine::apply::script::{
    Script, commit, config, group, handle, message, pick, pop, topic,
};
use crate::machine::apply::table::Command;
use crate::machine::base::{Outcome, Rejection, limits};

fn put(read: u32, write: u32, version: u64) -> Command {
    let counts = QueueCounts { read, write, permission: Permission::ReadWrite };
    Command::PutQueues(PutQueues { topic: topic(), config: config(write, version), counts })
}

fn subscribe(group: &str, since: u64) -> Command {
    let group = group.parse().unwrap();
    let since = Timestamp(since);
    Command::AddSubscriptions(AddSubscriptions(vec![Subscribe { group, topic: topic(), since }]))
}

fn remove() -> Command {
    Command::RemoveDrainedTopic(RemoveDrainedTopic { topic: topic() })
}

fn held(script: &Script, queue: u32) -> (u64, u64) {
    let offsets = script.state.topic(&topic()).unwrap().offsets(QueueId(queue)).unwrap();
    (offsets.start.0, offsets.end.0)
}

fn backlogged(script: &Script) -> Vec<u32> {
    script.state.backlogged(&group(), &topic(), QueueId(0)).map(|queue| queue.0).collect()
}

/// Restarts, and checks that the store had everything that the digest covers.
fn restarted(script: Script) -> Script {
    let digest = script.state.digest();
    let script = script.restarted();
    assert_eq!(script.state.digest(), digest);
    script
}

#[test]
fn consumed_messages_survive_closing_and_reopening() {
    let mut script = Script::with_queues(2);
    script.appends(1, &[message("a"), message("b")]);
    script.execute(commit(1, 2));
    for (version, (read, write)) in (2..).zip([(2, 0), (1, 1), (2, 2)]) {
        assert_eq!(
            script.execute(put(read, write, version)),
            Outcome::TopicPut { created: false, version }
        );
        script = restarted(script);
        assert_eq!(held(&script, 1), (0, 2));
    }
}

#[test]
fn a_closed_queue_takes_sends_while_a_route_may_be_stale() {
    let mut script = Script::with_queues(4);
    let window = proto::clock::millis(STALE_ROUTE);
    script.at(1000).execute(put(4, 2, 2));
    script.at(2000).execute(put(4, 0, 3));
    let mut script = restarted(script);
    script.at(2000 + window - 1).appends(3, &[message("stale")]);
    assert_eq!(held(&script, 3), (0, 1));
    let refused = Outcome::Rejected(Rejection::QueueNotFound { queues: 0 });
    assert_eq!(script.at(2000 + window).appends(3, &[message("late")]), refused);
    assert_eq!(script.state.topic(&topic()).unwrap().queue_config().last_write, 2);
}

#[test]
fn queues_beyond_the_read_count_keep_their_messages_and_redeliveries() {
    let mut script = Script::with_queues(2);
    script.appends(1, &[message("a"), message("b")]);
    script.pops(pop("worker", vec![pick(1, 0..1, &[0])]));
    script.execute(put(1, 2, 2));
    let later = Timestamp(60_000);
    assert_eq!(backlogged(&script), [0; 0]);
    let due = |script: &Script| {
        script.state.due_in_served(&group(), &topic(), DuePosition::default(), later).count()
    };
    assert_eq!(due(&script), 0);
    assert_eq!(script.state.next_due_in_served(&group(), &topic()), None);
    script.execute(put(2, 2, 3));
    assert_eq!(backlogged(&script), [1]);
    assert_eq!(due(&script), 1);
    assert_eq!(script.state.next_due_in_served(&group(), &topic()), Some(later));
}

#[test]
fn versions_and_limits_hold() {
    let mut script = Script::new();
    let too_many = Outcome::Rejected(Rejection::TooManyQueues { max: limits::QUEUES });
    assert_eq!(script.execute(put(limits::QUEUES + 1, 1, 5)), too_many);
    assert_eq!(script.execute(put(4, 2, 5)), Outcome::TopicPut { created: true, version: 5 });
    assert_eq!(script.execute(put(4, 2, 5)), Outcome::TopicPut { created: false, version: 5 });
    let stale = Outcome::Rejected(Rejection::StaleVersion { current: 5 });
    assert_eq!(script.execute(put(3, 2, 5)), stale);
    assert_eq!(script.execute(put(u32::MAX, 2, 6)), too_many);
    assert_eq!(held(&restarted(script), 3), (0, 0));
}

#[test]
fn a_group_without_offsets_here_keeps_the_topic_from_being_removed() {
    let mut script = Script::with_messages(2);
    assert_eq!(script.execute(remove()), Outcome::Rejected(Rejection::TopicOpen));
    script.execute(subscribe("nightly", 7));
    script.execute(subscribe("nightly", 9));
    script.execute(put(1, 0, 2));
    let granted = script.pops_range(0..2);
    script.acks(&granted.iter().map(handle).collect::<Vec<_>>());
    let mut script = restarted(script);

    let nightly = "nightly".parse().unwrap();
    assert_eq!(script.state.subscribed_since(&nightly, &topic()), Some(Timestamp(7)));
    assert_eq!(script.state.all_progress(&nightly).map(|(_, at)| at.lag()).sum::<u64>(), 2);
    let refused = Rejection::TopicNotDrained { messages: 2, delayed: 0, half: 0 };
    assert_eq!(script.execute(remove()), Outcome::Rejected(refused));
    script.execute(Command::DeleteGroup(DeleteGroup { group: nightly }));
    let mut script = restarted(script);
    assert_eq!(script.execute(remove()), Outcome::Done);
    assert!(restarted(script).state.topic(&topic()).is_none());
}

#[test]
fn only_a_membership_entry_that_opens_a_term_is_a_restore() {
    let mut script = Script::with_messages(3);
    let mut apply = |term, index| {
        let payload = Payload::Membership(bytes::Bytes::new());
        let entry = Entry { log_id: LogId::new(term, index), stamp: 5, payload };
        script.state.apply_entries(vec![entry]).unwrap();
        script.state.restore_point(&topic(), QueueId(0)).map(|point| point.end)
    };
    assert_eq!(apply(1, 2), None);
    assert_eq!(apply(2, 3), Some(QueueOffset(3)));
    assert!(restarted(script).state.restore_point(&topic(), QueueId(0)).is_some());
}
