//! Model-based tests: random commands against a naive model, and replicas against each other.
//!
//! A log is generated from random steps. The model predicts each command's outcome and the
//! resulting state. Replicas apply the log in different batches, over in-memory and on-disk stores,
//! with restarts and crashes. All must return the model's outcomes, also on replay, and end with
//! equal digests.
#![allow(clippy::unwrap_used, reason = "a test")]

mod administration;
mod classic;
mod lite;
mod live;
mod model;
mod offsets;
mod ordered;
mod ordered_steps;
mod replica;
mod retention;
mod send_back;
mod steps;
mod timers;
mod transactions;

use broker_state::machine::{AckOutcome, Outcome, RecallOutcome, Rejection, ScheduleResult};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::{FileFailurePersistence, TestRunner};

use replica::{Event, Replica};
use steps::{Log, Step};

/// Counts the cases that the logs cover. Without enough of each, the tests prove little.
fn reached(logs: &[Log]) -> [usize; 15] {
    let mut reached = [0; 15];
    for outcome in logs.iter().flat_map(|log| log.outcomes.iter().flatten()) {
        let more = match outcome {
            Outcome::Appended { messages, .. } => {
                vec![(0, messages.len()), (1, messages.iter().filter(|m| m.repeated).count())]
            }
            Outcome::Popped { granted } => {
                vec![(2, granted.len()), (3, granted.iter().filter(|g| g.attempt > 1).count())]
            }
            Outcome::Acked(acked) => {
                vec![(4, acked.iter().filter(|a| **a == AckOutcome::Acked).count())]
            }
            Outcome::Renewed { count } | Outcome::Released { count } => vec![(5, *count as usize)],
            Outcome::GivenBack { count } => vec![(13, *count as usize)],
            Outcome::Marked { .. } => vec![(14, 1)],
            Outcome::OffsetCommitted { offset } => vec![(11, usize::from(offset.0 > 0))],
            Outcome::OffsetsReset { queues } => {
                vec![(12, queues.iter().filter(|q| q.from != q.to).count())]
            }
            Outcome::HalfAppended { repeated, .. } => vec![(6, usize::from(*repeated))],
            Outcome::TransactionEnded { repeated } => vec![(7, 1), (8, usize::from(*repeated))],
            Outcome::TransactionsChecked { count } | Outcome::TransactionsParked { count } => {
                vec![(9, *count as usize)]
            }
            Outcome::Rejected(
                Rejection::TransactionCommitted
                | Rejection::TransactionRolledBack
                | Rejection::TransactionParked,
            ) => vec![(10, 1)],
            Outcome::TopicPut { .. }
            | Outcome::InvisibleChanged { .. }
            | Outcome::DeadLettered
            | Outcome::Redriven { .. }
            | Outcome::Delayed { .. }
            | Outcome::Fired { .. }
            | Outcome::Recalled(_)
            | Outcome::Carried { .. }
            | Outcome::TransactionsExpired { .. }
            | Outcome::LiteSynced { .. }
            | Outcome::Deduplicated(_)
            | Outcome::CommittedRepeat { .. }
            | Outcome::Done
            | Outcome::Rejected(_) => vec![],
        };
        more.into_iter().for_each(|(place, more)| reached[place] += more);
    }
    reached
}

#[test]
fn the_logs_reach_every_corner() {
    let mut runner = TestRunner::deterministic();
    let logs = log(1..160);
    let logs: Vec<_> = (0..480).map(|_| logs.new_tree(&mut runner).unwrap().current()).collect();
    let reached = reached(&logs);
    let least = [3000, 250, 1500, 200, 500, 200, 8, 150, 30, 100, 50, 100, 30, 200, 200];
    assert!(reached.iter().zip(least).all(|(r, l)| *r >= l), "{reached:?} is not {least:?}");
}

#[test]
fn the_logs_hold_back_give_up_and_put_back() {
    let mut runner = TestRunner::deterministic();
    let logs = log(1..160);
    let logs: Vec<_> = (0..800).map(|_| logs.new_tree(&mut runner).unwrap().current()).collect();
    let outcomes = || logs.iter().flat_map(|log| log.outcomes.iter().flatten());
    let given_up = outcomes().filter(|outcome| **outcome == Outcome::DeadLettered).count();
    let put_back = outcomes().map(|outcome| match outcome {
        Outcome::Redriven { count, .. } => *count as usize,
        _ => 0,
    });
    let held = || logs.iter().flat_map(|log| log.model.held.values());
    let waiting = held().filter(|held| held.attempt == 0).count();
    let repeated = held().filter(|held| held.block.is_some() && held.attempt > 1).count();
    let dead: usize = logs.iter().map(|log| log.model.origins.len()).sum();
    let reached = [given_up, dead, put_back.sum(), waiting, repeated];
    let least = [50, 100, 20, 60, 30];
    assert!(reached.iter().zip(least).all(|(r, l)| *r >= l), "{reached:?} is not {least:?}");
}

#[test]
fn the_logs_delay_fire_and_recall() {
    let mut runner = TestRunner::deterministic();
    let logs = log(1..160);
    let logs: Vec<_> = (0..160).map(|_| logs.new_tree(&mut runner).unwrap().current()).collect();
    let mut reached = [0; 7];
    for outcome in logs.iter().flat_map(|log| log.outcomes.iter().flatten()) {
        let more = match outcome {
            Outcome::Delayed { messages, .. } => {
                let count =
                    |of: fn(&ScheduleResult) -> bool| messages.iter().filter(|m| of(m)).count();
                let waits = count(|m| matches!(m, ScheduleResult::Waits { repeated: false, .. }));
                let repeated = count(|m| matches!(m, ScheduleResult::Waits { repeated: true, .. }));
                let queued = count(|m| matches!(m, ScheduleResult::Queued(_)));
                [waits, repeated, queued, 0, 0, 0, 0]
            }
            Outcome::Fired { due, .. } => [0, 0, 0, due.len(), 0, 0, 0],
            Outcome::Recalled(RecallOutcome::Done) => [0, 0, 0, 0, 1, 0, 0],
            Outcome::Recalled(RecallOutcome::Delivered) => [0, 0, 0, 0, 0, 1, 0],
            Outcome::Recalled(RecallOutcome::Unknown) => [0, 0, 0, 0, 0, 0, 1],
            _ => [0; 7],
        };
        reached.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
    }
    let least = [1000, 20, 200, 300, 100, 50, 50];
    assert!(reached.iter().zip(least).all(|(r, l)| *r >= l), "{reached:?} is not {least:?}");
}

#[test]
fn the_logs_carry_and_let_go() {
    let mut runner = TestRunner::deterministic();
    let logs = log(1..160);
    let logs: Vec<_> = (0..100).map(|_| logs.new_tree(&mut runner).unwrap().current()).collect();
    let mut reached = [0; 4];
    for outcome in logs.iter().flat_map(|log| log.outcomes.iter().flatten()) {
        let more = match outcome {
            Outcome::Carried { references, .. } => [1, *references as usize, 0],
            Outcome::TransactionsExpired { count } => [0, 0, *count as usize],
            _ => [0; 3],
        };
        reached.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
    }
    // Logs whose first messages are no longer referenced.
    let first = |log: &Log| log.model.live().iter().map(|live| live.position).min();
    let later = logs.iter().filter(|log| first(log) > Some(10 * retention::SEGMENT));
    reached[3] = later.count();
    let least = [300, 1000, 5, 5];
    assert!(reached.iter().zip(least).all(|(r, l)| *r >= l), "{reached:?} is not {least:?}");
}

#[test]
fn the_logs_retry_and_give_up() {
    let mut runner = TestRunner::deterministic();
    let logs = log_with_retries();
    let logs: Vec<_> = (0..150).map(|_| logs.new_tree(&mut runner).unwrap().current()).collect();
    let places = || logs.iter().flat_map(|log| log.model.retries.keys());
    let letters = places().filter(|(topic, ..)| topic.is_dead_letters()).count();
    let redriven = logs.iter().flat_map(|log| log.model.redriven.values()).sum::<u64>();
    let reached = [places().count() - letters, letters, usize::try_from(redriven).unwrap()];
    let least = [200, 150, 50];
    assert!(reached.iter().zip(least).all(|(r, l)| *r >= l), "{reached:?} is not {least:?}");
}

fn log_with_retries() -> impl Strategy<Value = Log> {
    let entry = prop::collection::vec(prop_oneof![steps::step(), send_back::step()], 1..5);
    prop::collection::vec(entry, 1..80).prop_map(|entries: Vec<Vec<Step>>| Log::of(&entries))
}

fn config(cases: u32) -> ProptestConfig {
    let failure_persistence = Some(Box::new(FileFailurePersistence::Off) as _);
    ProptestConfig { cases, failure_persistence, ..ProptestConfig::default() }
}

fn log(entries: std::ops::Range<usize>) -> impl Strategy<Value = Log> {
    let entry = prop::collection::vec(steps::step(), 1..5);
    prop::collection::vec(entry, entries).prop_map(|entries: Vec<Vec<Step>>| Log::of(&entries))
}

proptest! {
    #![proptest_config(config(300))]

    #[test]
    fn a_replica_answers_like_the_model(log in log(1..80)) {
        let mut replica = Replica::in_memory(&log);
        replica.run(&[]);
        replica.check_views();
    }

    #[test]
    fn classic_commands_answer_like_the_model(
        entries in prop::collection::vec(
            prop::collection::vec(prop_oneof![3 => steps::step(), 1 => classic::step()], 1..5),
            1..60,
        ),
        events in prop::collection::vec(replica::event(), 1..20),
    ) {
        let log = Log::of(&entries);
        let mut plain = Replica::in_memory(&log);
        let mut other = Replica::in_memory(&log);
        plain.run(&[]);
        other.run(&events);
        other.check_views();
        prop_assert_eq!(other.digest(), plain.digest());
    }

    #[test]
    fn batching_and_crashes_make_no_difference(
        log in log(1..60),
        events in prop::collection::vec(replica::event(), 1..40),
    ) {
        let mut plain = Replica::in_memory(&log);
        plain.run(&[]);
        let mut other = Replica::in_memory(&log);
        other.run(&events);
        other.check_views();
        prop_assert_eq!(other.digest(), plain.digest());
        // Their digests also agree at every mark that both recorded.
        let plain = plain.marked();
        for (index, digest) in other.marked() {
            prop_assert_eq!(plain.get(&index), Some(&digest), "as of {:?}", index);
        }
    }
}

proptest! {
    #![proptest_config(config(150))]

    #[test]
    fn retries_answer_like_the_model(
        log in log_with_retries(),
        events in prop::collection::vec(replica::event(), 1..20),
    ) {
        let mut plain = Replica::in_memory(&log);
        let mut other = Replica::in_memory(&log);
        plain.run(&[]);
        other.run(&events);
        other.check_views();
        prop_assert_eq!(other.digest(), plain.digest());
    }
}

proptest! {
    #![proptest_config(config(25))]

    #[test]
    fn the_store_makes_no_difference(
        log in log(1..60),
        events in prop::collection::vec(replica::event(), 1..16),
    ) {
        let mut memory = Replica::in_memory(&log);
        memory.run(&[]);
        let dir = tempfile::tempdir().unwrap();
        let mut disk = Replica::on_disk(&log, dir.path());
        disk.run(&events);
        disk.check_views();
        prop_assert_eq!(disk.digest(), memory.digest());
    }
}

/// Crashes after every single entry, with a flush now and then.
#[test]
fn a_crash_after_any_entry_loses_nothing_that_counts() {
    let mut runner = TestRunner::deterministic();
    let log = log(40..41).new_tree(&mut runner).unwrap().current();
    let mut plain = Replica::in_memory(&log);
    plain.run(&[]);
    let mut events = vec![];
    for round in 0..400 {
        events.push(Event::Apply(1 + round % 7));
        events.push(if round % 3 == 0 { Event::Flush } else { Event::Crash });
    }
    let mut other = Replica::in_memory(&log);
    other.run(&events);
    other.check_views();
    assert_eq!(other.digest(), plain.digest());
}
