//! Tests of the coverage that a conclusive run needs. Times are in ms.

use std::collections::BTreeMap;

use super::story::{Story, fault, leaders, refused};
use crate::history::{Answer, Call, Entry, Fault, Message, Observation, Outcome, Resolution};
use crate::judge::coverage::check;

fn counts<const N: usize>(counts: [(&str, u64); N]) -> BTreeMap<String, u64> {
    counts.into_iter().map(|(what, count)| (what.to_owned(), count)).collect()
}

/// Everything that is counted, once or more.
fn rich() -> Story {
    let stale = leaders("stale-leader");
    let cut = |target, lost| Fault { lost_bytes: Some(lost), ..fault("power", target) };
    let late = Fault { round_trip_ms: Some(120), ..fault("delay", "n2") };
    let count = |what: &str, count| Observation::Count { what: what.into(), count };
    let decide = Call::Decide { tx: Message::new(9, 1), resolution: Resolution::Commit };
    let mut story = Story::new()
        .leads(10, "n1", 1)
        .leads(20, "n1", 1)
        .leads(1_200, "n2", 2)
        .breaks(&stale, [1_000, 1_100, 2_000])
        .ready(2_100)
        .breaks(&cut("n2", 10), [3_000, 3_000, 3_100])
        .breaks(&cut("n3", 20), [3_200, 3_200, 3_300])
        .skips(&fault("enospc", "n2"), [3_400, 3_500])
        .breaks(&late, [3_600, 3_600, 3_700])
        .ready(4_000)
        // After this one nobody saw the cluster settle.
        .breaks(&fault("cpu", "n2"), [5_000, 5_000, 5_100])
        .leads(4_000, "n3", 3)
        .leads(4_001, "n1", 4)
        .sees(500, count("segment_rolls", 2))
        .sees(600, count("segment_rolls", 5))
        .sees(600, count("snapshots_built", 7))
        .sends([100, 110])
        .sends([200, 210])
        .fails([300, 310])
        .asks([400, 401], decide, Outcome::Ok(Answer::Decide {}));
    let full = Answer::Poll {
        entries: vec![Entry { offset: 0, id: Message::new(1, 1) }],
        corrupt: vec![],
    };
    let nothing = Answer::Poll { entries: vec![], corrupt: vec![] };
    let poll = Call::Poll { key: 0, from: Some(0), group: None };
    let end = Call::MaxOffset { key: 0 };
    story = story
        // Three of these are reads of who still takes itself for the leader.
        .asks([1_100, 1_110], poll.clone(), Outcome::Ok(full))
        .asks([1_900, 2_000], end.clone(), Outcome::Ok(Answer::MaxOffset { offset: 2 }))
        .asks([1_500, 1_510], end.clone(), refused())
        .asks([1_200, 1_210], poll, Outcome::Ok(nothing))
        .asks([1_099, 1_110], end.clone(), refused())
        .asks([1_900, 2_001], end.clone(), refused())
        .sends([1_600, 1_610]);
    story.plan.wants.ok.insert("send".into(), 3);
    story.plan.wants.faults.extend([("power".into(), 2), ("stale-leader".into(), 1)]);
    story.plan.wants.counts.insert("segment_rolls".into(), 5);
    story.plan.wants.leader_changes = 2;
    story.plan.wants.lost_bytes = 30;
    story.plan.wants.reads_of_stale_leader = 3;
    story
}

#[test]
fn everything_that_happened_is_counted() {
    let finding = rich().told_to(check);
    assert_eq!(finding.doubts, Vec::<String>::new());
    let expected = counts([
        ("successful send", 3),
        ("successful decide", 1),
        ("successful poll", 2),
        ("successful max_offset", 1),
        ("operations", 6),
        ("faults of class power", 2),
        ("faults of class stale-leader", 1),
        ("faults of class delay", 1),
        ("faults of class cpu", 1),
        ("faults without effect of class enospc", 1),
        ("leader changes", 3),
        ("leader changes under faults", 2),
        ("bytes that power losses took", 30),
        ("power cuts that took bytes", 2),
        ("ms there and back while packets came late", 120),
        ("segment rolls", 5),
        ("snapshots built", 7),
        ("reads while an old leader was cut off", 3),
    ]);
    assert_eq!(finding.counts, expected);
}

#[test]
fn one_less_than_was_wanted_proves_nothing() {
    type More = fn(&mut crate::history::Wants);
    let more: [(More, &str); 6] = [
        (|wants| *wants.ok.get_mut("send").unwrap() += 1, "successful send: 3 of 4"),
        (|wants| *wants.faults.get_mut("power").unwrap() += 1, "faults of class power: 2 of 3"),
        (|wants| *wants.counts.get_mut("segment_rolls").unwrap() += 1, "segment rolls: 5 of 6"),
        (|wants| wants.leader_changes += 1, "leader changes under faults: 2 of 3"),
        (|wants| wants.lost_bytes += 1, "bytes that power losses took: 30 of 31"),
        (|wants| wants.reads_of_stale_leader += 1, "reads while an old leader was cut off: 3 of 4"),
    ];
    for (more, doubt) in more {
        let mut story = rich();
        more(&mut story.plan.wants);
        assert_eq!(story.told_to(check).doubts, [doubt]);
    }
}

#[test]
fn a_run_that_did_nothing_proves_nothing() {
    let finding = Story::new().told_to(check);
    assert_eq!(finding.doubts, ["nobody did anything"]);
    let expected = [
        ("operations", 0),
        ("leader changes", 0),
        ("leader changes under faults", 0),
        ("bytes that power losses took", 0),
        ("power cuts that took bytes", 0),
        ("reads while an old leader was cut off", 0),
    ];
    assert_eq!(finding.counts, counts(expected));
}

#[test]
fn what_the_run_could_not_do_is_a_doubt() {
    let failed = Observation::Harness { what: "no way to cut the power".into() };
    let finding = rich().sees(9_000, failed).told_to(check);
    assert_eq!(finding.doubts.len(), 1);
    assert!(finding.doubts[0].ends_with("no way to cut the power"), "{finding:?}");
}
