//! Shared in-flight records and the budgets of consumer groups.

use std::ops::Range;

use proto::{QueueId, QueueOffset};

use super::keys;
use crate::machine::apply::script::{Script, group, handle, message, topic};
use crate::machine::apply::table::Command;
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::base::{AckOutcome, Outcome, limits};
use crate::machine::catalog::{GroupConfig, PutGroup};
use crate::machine::pop::PopFifo;
use crate::machine::pop::fifo_commands::{FifoFresh, FifoPick};

fn raise(script: &mut Script) {
    script.execute(Command::RaiseLevel(RaiseLevel { level: level::SHARED_RECORDS }));
}

fn with_messages(count: u64) -> Script {
    let mut script = Script::with_queues(1);
    raise(&mut script);
    for _ in 0..count.div_ceil(1000) {
        script.appends(0, &vec![message("m"); 1000]);
    }
    script
}

fn stored_records(script: &mut Script) -> usize {
    script.state.write_changes().unwrap();
    let mut count = 0;
    let visit = |_, _, _, _| {
        count += 1;
        Ok(())
    };
    keys::in_flight::load_records(&*script.kv(), visit).unwrap();
    count
}

/// An ordered group with one attempt pops a range; `plan` gives each offset's block and whether to
/// deliver it. Returns the offsets granted.
fn pop_ordered(
    script: &mut Script,
    name: &str,
    range: Range<u64>,
    plan: fn(u64) -> (u64, bool),
) -> Vec<u64> {
    let config = GroupConfig { fifo: true, max_attempts: 1, ..GroupConfig::default() };
    script.execute(Command::PutGroup(PutGroup { group: name.parse().unwrap(), config }));
    let picks = range.clone().step_by(1000).map(|from| {
        let to = range.end.min(from + 1000);
        let fresh = (from..to).map(|n| FifoFresh {
            offset: QueueOffset(n),
            block: plan(n).0,
            deliver: plan(n).1,
        });
        FifoPick {
            queue: QueueId(0),
            from: QueueOffset(from),
            to: QueueOffset(to),
            again: vec![],
            fresh: fresh.collect(),
        }
    });
    let pop = PopFifo {
        group: name.parse().unwrap(),
        topic: topic(),
        client: "worker".parse().unwrap(),
        auto_renew: false,
        invisible_ms: 1000,
        attempt_id: None,
        picks: picks.collect(),
    };
    let Outcome::Popped { granted } = script.execute(Command::PopFifo(pop)) else {
        panic!("rejected")
    };
    granted.iter().map(|granted| granted.offset.0).collect()
}

#[test]
fn a_batch_is_one_record_once_the_level_allows_it_and_older_handles_stay_valid() {
    let mut script = Script::with_messages(64);
    let mut granted = script.pops_range(0..32);
    assert_eq!(stored_records(&mut script), 32, "one record for each message");
    raise(&mut script);
    granted.extend(script.pops_range(32..64));
    assert_eq!(stored_records(&mut script), 33);
    let handles: Vec<_> = granted.iter().map(handle).collect();
    script.acks(&[handles[0], handles[40], handles[63]]);
    let digest = script.state.digest();
    let mut script = script.restarted();
    assert_eq!((script.state.digest(), script.progress()), (digest, (64, 1, 61)));
    assert_eq!(script.acks(&handles), [AckOutcome::Acked; 64]);
    assert_eq!((stored_records(&mut script), script.progress()), (0, (64, 64, 0)));
}

#[test]
fn a_message_is_delivered_behind_a_million_of_a_blocked_message_group() {
    const LAST: u64 = 1_000_001;
    let mut script = with_messages(LAST);
    let plan = |offset| (u64::from(offset == LAST), offset % LAST == 0);
    assert_eq!(pop_ordered(&mut script, "audit", 0..LAST + 1, plan), [0, LAST]);
    assert!(stored_records(&mut script) < 16_000);
}

#[test]
fn groups_that_fill_the_pool_leave_the_others_their_reserve() {
    let count = limits::IN_FLIGHT_PER_GROUP as u64 + 1;
    let mut script = with_messages(count);
    let stuck = limits::IN_FLIGHT.div_ceil(limits::IN_FLIGHT_PER_GROUP);
    for number in 0..stuck {
        // No two messages of a page share a block, so each takes a record.
        pop_ordered(&mut script, &format!("stuck-{number}"), 0..count, |n| (n % 64, n < 64));
    }
    assert_eq!(script.state.groups_at_limit().count(), stuck);
    assert_eq!(script.pops_range(0..1000).len(), 1000);
    assert!(!script.state.is_at_limit(&group(), &topic(), QueueId(0)));
}

#[test]
fn only_the_first_message_of_an_expired_ordered_batch_becomes_a_dead_letter() {
    let mut script = with_messages(3);
    assert_eq!(pop_ordered(&mut script, "audit", 0..3, |_| (7, true)), [0, 1, 2]);
    let expired = |script: &Script| {
        script.state.expired_deliveries(&group(), script.now(), 10, |key| key.is_none())
    };
    assert_eq!(expired(script.at(999)), []);
    let command = expired(script.at(1000)).remove(0);
    script.execute(Command::DeadLetterExpired(command));
    assert_eq!((script.due(), expired(&script)), (vec![1], vec![]));
}
