//! Histories of a correct cluster are valid under any faults.

use jepsen::history::{Call, Message, Observation, Record, Workload};
use jepsen::judge::{Judgement, Validity, judge};

use crate::edit::{Edit, read};
use crate::world::runs::{ALL, history};
use crate::world::{History, SECOND};

pub fn judged(history: &History) -> Judgement {
    let record = Record::of(history.events.iter().cloned()).expect("a paired history");
    judge(&history.plan, &record)
}

#[test]
fn a_right_cluster_is_found_right_over_many_seeds() {
    for workload in ALL {
        for seed in 0..2 {
            let judgement = judged(&history(workload, seed));
            assert_eq!(judgement.valid, Validity::Valid, "{workload:?} {seed}: {judgement}");
        }
    }
}

#[test]
fn the_histories_are_rich_enough_to_be_worth_mutating() {
    for workload in ALL {
        let history = history(workload, 1);
        let judgement = judged(&history);
        assert!(1_500 < history.events.len(), "{workload:?}: {}", history.events.len());
        let unknown =
            history.events.iter().filter(|e| e.to_line().contains("\"info\",\"f\"")).count();
        assert!(3 < unknown, "{workload:?} has {unknown} operations of unknown outcome");
        assert_eq!(judgement.coverage.counts["leader changes"], 3);
        if workload == Workload::Queue {
            let counts = &judgement.property["queue"].counts;
            assert!(0 < counts["dead letters"] && 10 < counts["deliveries beyond the first"]);
            assert!(0 < counts["empty receives that count"], "{counts:?}");
        }
    }
}

#[test]
fn what_comes_again_although_its_ack_was_tried_is_counted() {
    let unwanted = |history: &History| {
        let counts = &judged(history).property["queue"].counts;
        counts.get("deliveries after an ack was tried").copied().unwrap_or(0)
    };
    let history = history(Workload::Queue, 1);
    let mut edit = Edit::of(&history);
    let ack = edit.find(|op| op.is_ok() && matches!(op.call, Call::Ack { .. }));
    let Call::Ack { group, id, .. } = &ack.call else { unreachable!("an ack was looked for") };
    edit.fail(&ack);
    edit.deliver(ack.ended + 2 * SECOND, group, 0, *id, None);
    assert_eq!(unwanted(&edit.close()), unwanted(&history) + 1);
}

#[test]
fn a_cluster_that_is_damaged_beyond_repair_may_stop_and_must_not_lie() {
    let history = history(Workload::Log, 1);
    let mut stopped = Edit::of(&history);
    stopped.observe(Observation::Stranded {});
    assert_eq!(judged(&stopped.close()).valid, Validity::Invalid, "no promise was broken for it");
    let mut beyond = Edit::of(&history);
    beyond.plan().beyond_model = true;
    beyond.observe(Observation::Stranded {});
    let right = beyond.close();
    assert_eq!(judged(&right).valid, Validity::Valid);
    let mut lies = Edit::of(&right);
    let poll = lies.find(|op| !read(op).is_empty());
    lies.entries(&poll)[0].id = Message::new(99, 1);
    assert_eq!(judged(&lies.close()).valid, Validity::Invalid);
}
