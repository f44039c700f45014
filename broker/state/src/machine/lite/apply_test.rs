//! Lite topics with retention, dead letters and deletions. The model test covers delivery.

use proto::lite::{FIRST_QUEUE, GroupAttributes};
use proto::{QueueId, QueueOffset, Timestamp, v2};

use super::commands::{LiteAction, LiteCommand, SyncLite};
use crate::machine::apply::script::{Script, config, group, handle, message, put_topic, topic};
use crate::machine::apply::table::Command;
use crate::machine::base::Outcome;
use crate::machine::catalog::commands::spec::Versioned;
use crate::machine::catalog::{
    Attributes, DeleteGroup, DeleteTopic, PutGroupSpec, PutWildcardGroup, TopicConfig,
};
use crate::machine::dead_letters::commands::dead_letter_topic;
use crate::machine::dead_letters::{DeadLetter, Redrive};
use crate::machine::pop::PopFifo;
use crate::machine::pop::fifo_commands::{FifoFresh, FifoPick};
use crate::machine::queues::Append;
use crate::machine::retention::Expire;
use crate::machine::views::lite::Expiry;
use crate::machine::views::retention::ExpiryBounds;
use crate::store::{Family, Kv, prefix};

/// A LITE topic, and a consumer group whose client subscribes to lite topic `a`.
fn bound() -> Script {
    let mut script = Script::new();
    script.execute(put_topic(
        "orders",
        TopicConfig { accepts: vec![v2::MessageType::Lite], ..config(1, 1) },
    ));
    let attributes = GroupAttributes { bind_topic: Some(topic()), ..GroupAttributes::default() };
    let attributes = Attributes::Group(group(), attributes);
    script.execute(Command::Lite(LiteCommand::PutAttributes { version: 1, attributes }));
    script.execute(Command::Lite(LiteCommand::Sync(SyncLite {
        group: group(),
        topic: topic(),
        client: "worker".parse().unwrap(),
        action: LiteAction::Replace,
        lite_topics: vec!["a".parse().unwrap()],
    })));
    script
}

fn send(script: &mut Script, name: &str) {
    let append = Append { topic: topic(), queue: QueueId(0), messages: vec![message("body")] };
    script
        .execute(Command::Lite(LiteCommand::Append { lite_topic: name.parse().unwrap(), append }));
}

fn dead_letter(script: &mut Script, offset: u64) {
    let from = QueueOffset(offset);
    let to = QueueOffset(offset + 1);
    let fresh = vec![FifoFresh { offset: from, block: 0, deliver: true }];
    let popped = script.execute(Command::PopFifo(PopFifo {
        group: group(),
        topic: topic(),
        client: "worker".parse().unwrap(),
        auto_renew: false,
        invisible_ms: 1000,
        attempt_id: None,
        picks: vec![FifoPick { queue: FIRST_QUEUE, from, to, again: vec![], fresh }],
    }));
    let Outcome::Popped { granted } = popped else { panic!("{popped:?}") };
    let letter = DeadLetter { group: group(), topic: topic(), handle: handle(&granted[0]) };
    assert_eq!(script.execute(Command::DeadLetter(letter)), Outcome::DeadLettered);
}

fn expire_idle(script: &mut Script, before: u64) {
    let queues = vec![FIRST_QUEUE];
    let idle_before = Timestamp(before);
    script.execute(Command::Lite(LiteCommand::Expire { topic: topic(), queues, idle_before }));
}

fn kinds(script: &Script) -> Vec<&'static str> {
    let mut kinds = Vec::new();
    for family in [Family::State, Family::Queue] {
        let scanned = script.kv().scan(family, &[], &[u8::MAX], &mut |key, _| {
            kinds.push(prefix::kind(family, key));
            Ok(std::ops::ControlFlow::Continue(()))
        });
        scanned.unwrap();
    }
    kinds
}

#[test]
fn retention_trims_an_active_lite_topic_and_deletes_an_idle_one() {
    let mut script = bound();
    send(script.at(10), "a");
    send(script.at(10), "b");
    send(script.at(50), "a");
    let scan = |script: &Script| {
        script.state.lite_expiry(
            &topic(),
            FIRST_QUEUE,
            Timestamp(20),
            ExpiryBounds { keep_since: Timestamp(20), first_before: Timestamp(20) },
        )
    };
    let b = QueueId(FIRST_QUEUE.0 + 1);
    assert_eq!(
        scan(&script),
        Expiry { to_delete: vec![b], to_trim: vec![(FIRST_QUEUE, Timestamp(20))], next: None }
    );
    script.execute(Command::Expire(Expire {
        topic: topic(),
        queue: FIRST_QUEUE,
        to: QueueOffset(1),
    }));
    let script = script.restarted();
    assert_eq!(scan(&script), Expiry { to_delete: vec![b], to_trim: vec![], next: None });
    let oldest = script.state.oldest_of(&topic(), 1, 10, |_| QueueOffset(u64::MAX));
    assert_eq!(oldest.unwrap(), [(b, QueueOffset(1))]);
}

#[test]
fn a_dead_letter_is_redriven_to_its_lite_topic_while_that_exists() {
    let mut script = bound();
    send(&mut script, "a");
    dead_letter(&mut script, 0);
    let redrive = |from| {
        let topic = dead_letter_topic(&group());
        let from = QueueOffset(from);
        Command::Redrive(Redrive { topic, queue: QueueId(0), from, count: 1 })
    };
    assert_eq!(script.execute(redrive(0)), Outcome::Redriven { count: 1, next: QueueOffset(1) });
    dead_letter(&mut script, 1);
    expire_idle(script.at(100), 100);
    assert_eq!(script.execute(redrive(1)), Outcome::Redriven { count: 0, next: QueueOffset(2) });
    assert_eq!(script.state.retention_stats().messages, 2, "the dead letters stay");
}

#[test]
fn nothing_stays_in_the_store_of_what_is_deleted() {
    let mut script = bound();
    send(&mut script, "a");
    assert!(kinds(&script).contains(&Family::Queue.name()));
    expire_idle(script.at(100), 100);
    assert!(!kinds(&script).iter().any(|kind| ["lite-topic", Family::Queue.name()].contains(kind)));
    send(&mut script, "a");
    script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
    script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
    let left = kinds(&script);
    assert!(
        !left.iter().any(|kind| kind.starts_with("lite") || kind.ends_with("attributes")),
        "{left:?}"
    );
    let digest = script.state.digest();
    assert_eq!(script.restarted().state.digest(), digest);
}

#[test]
fn only_subscribed_lite_topics_count_as_unread() {
    let mut script = bound();
    ["a", "a", "b"].into_iter().for_each(|name| send(&mut script, name));
    let parent = topic();
    let queues = script.state.lite_queues(&parent);
    let ends: Vec<_> = queues.map(|queue| (queue, QueueOffset(u64::MAX))).collect();
    assert_eq!(script.state.unread_below(&topic(), &ends), [(group(), 2)].into());
}

fn put_wildcard(script: &mut Script, version: u64) {
    let value = GroupAttributes { bind_topic: Some(topic()), ..GroupAttributes::default() };
    let spec = Box::new(PutGroupSpec {
        group: group(),
        is_copy: true,
        config: None,
        enabled: None,
        options: None,
        attributes: Some(Versioned { version, value }),
    });
    let put = PutWildcardGroup { spec, wildcard: "true".to_owned() };
    assert_eq!(script.execute(Command::PutWildcardGroup(put)), Outcome::Done);
}

#[test]
fn a_wildcard_replaces_the_subscriptions_and_covers_every_lite_topic() {
    let mut script = bound();
    ["b", "a", "a"].into_iter().for_each(|name| send(&mut script, name));
    put_wildcard(&mut script, 1);
    assert!(!script.state.catalog.is_wildcard(&group()), "that copy is not newer");

    put_wildcard(&mut script, 2);
    let digest = script.state.digest();
    let mut script = script.restarted();
    assert_eq!(script.state.digest(), digest);
    assert!(script.state.catalog.lite.groups().all(|(_, group)| group.by_client.is_empty()));

    let parent = topic();
    let queues = script.state.lite_queues(&parent);
    let ends: Vec<_> = queues.map(|queue| (queue, QueueOffset(u64::MAX))).collect();
    assert_eq!(script.state.unread_below(&parent, &ends), [(group(), 3)].into());
    // This pops lite topic `b`, to which nobody has subscribed.
    dead_letter(&mut script, 0);
}
