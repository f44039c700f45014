//! The store of a quiet broker does not grow with its age.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use commitlog::position::{LogIndex, LogOffset};
use proto::clock::millis;
use proto::{QueueId, QueueOffset, Timestamp, Topic, remoting::retry_topic};

use super::script::{Script, append, config, delayed, group, handle, message, put_topic, topic};
use super::table::Command;
use crate::machine::base::core::flush_after;
use crate::machine::base::{ApplyContext, Outcome, limits};
use crate::machine::catalog::{DeleteGroup, DeleteTopic};
use crate::machine::dead_letters::commands::dead_letter_topic;
use crate::machine::dead_letters::{DeadLetter, SendBack};
use crate::machine::queues::Retry;
use crate::machine::retention::Expire;
use crate::machine::timers::Fire;
use crate::machine::transactions::Verdict;
use crate::store::kv::Edit;
use crate::store::range_deletions::SHORT_RANGE;
use crate::store::{Family, Kv, prefix};

const QUEUE: QueueId = QueueId(0);

fn expire(topic: Topic, to: u64) -> Expire {
    Expire { topic, queue: QUEUE, to: QueueOffset(to) }
}

fn dead_letter_back(script: &mut Script, offset: u64) {
    let outcome = script.execute(Command::SendBack(SendBack {
        group: group(),
        topic: topic(),
        queue: QUEUE,
        offset: QueueOffset(offset),
        delay_ms: None,
        retry: Retry { reconsume_times: 1, origin_id: "id".parse().unwrap() },
        dedupe: None,
        key_hashes: Vec::new(),
    }));
    assert_eq!(outcome, Outcome::Done);
}

fn with_retry_topic() -> Script {
    let mut script = Script::with_queues(1);
    script.execute(put_topic(retry_topic(&group()).as_str(), config(1, 1)));
    script
}

/// The number of records of each kind.
fn records(script: &Script) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for family in Family::ALL {
        let mut count = |key: &[u8], _: &[u8]| {
            *counts.entry(prefix::kind(family, key)).or_default() += 1;
            Ok(ControlFlow::Continue(()))
        };
        script.kv().scan(family, &[], &[u8::MAX; 32], &mut count).unwrap();
    }
    counts
}

#[test]
fn expiry_in_small_steps_leaves_no_range_deletion_and_no_record() {
    let mut script = with_retry_topic();
    for offset in 0..100 {
        script.appends(0, &[message("m")]);
        dead_letter_back(&mut script, offset);
        for topic in [topic(), dead_letter_topic(&group())] {
            script.execute(Command::Expire(expire(topic, offset + 1)));
        }
    }
    assert_eq!(script.state.core.unflushed.range_deletions, 0);
    let left = records(&script);
    assert_eq!(["queue", "retry", "dead-letter"].map(|kind| left.get(kind)), [None; 3]);
}

#[test]
fn the_ranges_of_consecutive_expiries_do_not_overlap() {
    let mut script = with_retry_topic();
    script.appends(0, &[message("m")]);
    (0..9).for_each(|_| dead_letter_back(&mut script, 0));
    script.state.flush().unwrap();
    let at =
        ApplyContext { index: LogIndex(0), stamp: Timestamp(0), delivery: 0, end: LogOffset(0) };
    for to in [3, 6, 9] {
        script.state.expire(at, &expire(dead_letter_topic(&group()), to)).unwrap();
    }
    let mut ranges = Vec::new();
    for (family, edit) in script.state.core.batch.changes() {
        if let Edit::DeleteRange { from, below } = edit {
            ranges.push(((family, from), (family, below)));
        }
    }
    ranges.sort();
    assert_eq!(ranges.len(), 9, "entries, retry records and origins");
    assert!(ranges.windows(2).all(|pair| pair[0].1 <= pair[1].0), "{ranges:?}");
}

#[test]
fn an_entry_that_expires_before_it_is_written_is_not_written() {
    let mut script = Script::with_queues(1);
    let two = append(0, &[message("m"), message("n")]);
    script.execute_all(vec![two.clone(), Command::Expire(expire(topic(), 2))]);
    assert_eq!(records(&script).get("queue"), None);
    script.execute_all(vec![two, Command::Expire(expire(topic(), 3))]);
    let entries = script.restarted().state.scan(&topic(), QUEUE, QueueOffset(0), 9).unwrap();
    assert!(entries.iter().map(|entry| entry.offset.0).eq([3]));
}

#[test]
fn a_long_range_counts_towards_a_flush() {
    let mut script = Script::with_queues(1);
    for _ in 0..=SHORT_RANGE {
        script.appends(0, &[message("m")]);
        script.state.flush().unwrap();
    }
    script.state.core.unflushed.range_deletions = flush_after::RANGE_DELETIONS - 1;
    script.execute(Command::Expire(expire(topic(), u64::MAX)));
    assert!(script.state.core.unflushed.needs_flush());
    script.appends(0, &[message("m")]);
    assert_eq!(script.state.core.unflushed.range_deletions, 0);
}

#[test]
fn a_few_changes_are_flushed_after_a_while() {
    let mut script = Script::new();
    script.at(1000).execute(put_topic("orders", config(1, 1)));
    script.at(2000).appends(0, &[message("m")]);
    let due = Timestamp(1000).plus(flush_after::TIME);
    assert!(!script.state.has_old_changes(Timestamp(due.0 - 1)));
    assert!(script.state.has_old_changes(due));

    script.state.flush_old_changes().unwrap();
    assert!(!script.state.has_old_changes(Timestamp(u64::MAX)));
    let id = script.state.catalog.topics.id(&topic()).unwrap();
    assert!(script.state.queues.tails.of(id, QUEUE).is_none());
    assert_eq!(script.state.scan(&topic(), QUEUE, QueueOffset(0), 9).unwrap().len(), 1);
    let durable = crate::machine::base::Frontier::load(&script.kv().crashed()).unwrap();
    assert_eq!(durable.applied, script.state.applied());
}

/// Uses a topic and a consumer group in every way, and deletes them with a timer still pending.
fn churn(script: &mut Script) {
    let due = script.now().0 + 1000;
    script.execute(put_topic("orders", config(1, 1)));
    script.appends(0, &[message("m"), message("n")]);
    let half = script.appends_half(message("committed"));
    script.ends(half, Verdict::Commit);
    script.appends_half(message("open"));
    script.delays(&[delayed(due, message("later"))]);
    let handle = handle(&script.pops_range(0..2)[0]);
    script.execute(Command::DeadLetter(DeadLetter { group: group(), topic: topic(), handle }));
    script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
    for topic in [topic(), dead_letter_topic(&group())] {
        script.execute(Command::DeleteTopic(DeleteTopic { topic }));
    }
    script.at(due).execute(Command::Fire(Fire { most: 9 }));
}

#[test]
fn deleted_topics_and_consumer_groups_leave_nothing() {
    let mut script = Script::new();
    let mut after = |cycles| {
        for _ in 0..cycles {
            let later = script.now().0 + millis(limits::RECALL_WINDOW);
            churn(script.at(later));
            assert_eq!(script.state.core.unflushed.range_deletions, 0);
            script.state.flush().unwrap();
        }
        records(&script)
    };
    assert_eq!(after(5), after(50));
}
