//! Histories of a correct cluster are valid under any faults.

use jepsen::checker::{self, Results, Validity};
use jepsen::history::{Call, Message, Observation, Record, Workload};

use crate::edit::{Edit, read};
use crate::world::runs::{ALL, history};
use crate::world::{History, SECOND};

pub fn check(history: &History) -> Results {
    let record = Record::of(history.events.iter().cloned()).expect("a paired history");
    checker::check(&history.plan, &record)
}

#[test]
fn the_model_cluster_is_valid_for_every_workload_and_seed() {
    for workload in ALL {
        for seed in 0..2 {
            let results = check(&history(workload, seed));
            assert_eq!(results.valid, Validity::Valid, "{workload:?} {seed}: {results}");
        }
    }
}

#[test]
fn the_histories_are_rich_enough_to_be_worth_mutating() {
    for workload in ALL {
        let history = history(workload, 1);
        let results = check(&history);
        assert!(1_500 < history.events.len(), "{workload:?}: {}", history.events.len());
        let unknown =
            history.events.iter().filter(|e| e.to_line().contains("\"info\",\"f\"")).count();
        assert!(3 < unknown, "{workload:?} has {unknown} indeterminate operations");
        assert_eq!(results.coverage.counts["leader changes"], 3);
        if workload == Workload::Queue {
            let counts = &results.property["queue"].counts;
            assert!(0 < counts["dead letters"] && 10 < counts["deliveries beyond the first"]);
            assert!(0 < counts["empty receives that count"], "{counts:?}");
        }
    }
}

#[test]
fn a_redelivery_after_a_failed_ack_is_counted() {
    let counted = |history: &History| {
        let counts = &check(history).property["queue"].counts;
        counts.get("deliveries after an ack was tried").copied().unwrap_or(0)
    };
    let history = history(Workload::Queue, 1);
    let mut edit = Edit::of(&history);
    let ack = edit.find(|op| op.is_ok() && matches!(op.call, Call::Ack { .. }));
    let Call::Ack { group, id, .. } = &ack.call else { unreachable!("`find` matched an ack") };
    edit.fail(&ack);
    edit.deliver(ack.ended + 2 * SECOND, group, 0, *id, None);
    assert_eq!(counted(&edit.close()), counted(&history) + 1);
}

#[test]
fn beyond_the_fault_model_a_cluster_may_stop_but_must_stay_safe() {
    let history = history(Workload::Log, 1);
    let mut stopped = Edit::of(&history);
    stopped.observe(Observation::Stranded {});
    assert_eq!(check(&stopped.close()).valid, Validity::Invalid, "within the fault model");
    let mut beyond = Edit::of(&history);
    beyond.plan().beyond_model = true;
    beyond.observe(Observation::Stranded {});
    let valid = beyond.close();
    assert_eq!(check(&valid).valid, Validity::Valid);
    let mut mutated = Edit::of(&valid);
    let poll = mutated.find(|op| !read(op).is_empty());
    mutated.entries(&poll)[0].id = Message::new(99, 1);
    assert_eq!(check(&mutated.close()).valid, Validity::Invalid);
}
