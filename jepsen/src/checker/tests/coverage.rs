//! Tests of the coverage that a conclusive run needs. Times are in ms.

use std::collections::BTreeMap;

use super::builder::{History, fault, on_leader, refused};
use crate::checker::coverage::check;
use crate::history::{Call, Entry, Fault, Message, Observation, Outcome, Resolution, Response};

fn counts<const N: usize>(counts: [(&str, u64); N]) -> BTreeMap<String, u64> {
    counts.into_iter().map(|(what, count)| (what.to_owned(), count)).collect()
}

/// A history in which every counter is at least 1.
fn rich() -> History {
    let stale = on_leader("stale-leader");
    let cut = |target, lost| Fault { lost_bytes: Some(lost), ..fault("power", target) };
    let late = Fault { round_trip_ms: Some(120), ..fault("delay", "n2") };
    let count = |what: &str, count| Observation::Count { what: what.into(), count };
    let decide = Call::Decide { tx: Message::new(9, 1), resolution: Resolution::Commit };
    let mut run = History::new()
        .leads(10, "n1", 1)
        .leads(20, "n1", 1)
        .leads(1_200, "n2", 2)
        .inject(&stale, [1_000, 1_100, 2_000])
        .ready(2_100)
        .inject(&cut("n2", 10), [3_000, 3_000, 3_100])
        .inject(&cut("n3", 20), [3_200, 3_200, 3_300])
        .skips(&fault("enospc", "n2"), [3_400, 3_500])
        .inject(&late, [3_600, 3_600, 3_700])
        .ready(4_000)
        // The cluster is never observed ready after this fault.
        .inject(&fault("cpu", "n2"), [5_000, 5_000, 5_100])
        .leads(4_000, "n3", 3)
        .leads(4_001, "n1", 4)
        .observes(500, count("segment_rolls", 2))
        .observes(600, count("segment_rolls", 5))
        .observes(600, count("snapshots_built", 7))
        .sends([100, 110])
        .sends([200, 210])
        .fails([300, 310])
        .op([400, 401], decide, Outcome::Ok(Response::Decide {}));
    let full = Response::Poll {
        entries: vec![Entry { offset: 0, id: Message::new(1, 1) }],
        corrupt: vec![],
    };
    let nothing = Response::Poll { entries: vec![], corrupt: vec![] };
    let poll = Call::Poll { key: 0, from: Some(0), group: None };
    let end = Call::MaxOffset { key: 0 };
    run = run
        // Three of these count as reads of the stale leader.
        .op([1_100, 1_110], poll.clone(), Outcome::Ok(full))
        .op([1_900, 2_000], end.clone(), Outcome::Ok(Response::MaxOffset { offset: 2 }))
        .op([1_500, 1_510], end.clone(), refused())
        .op([1_200, 1_210], poll, Outcome::Ok(nothing))
        .op([1_099, 1_110], end.clone(), refused())
        .op([1_900, 2_001], end.clone(), refused())
        .sends([1_600, 1_610]);
    run.plan.wants.ok.insert("send".into(), 3);
    run.plan.wants.faults.extend([("power".into(), 2), ("stale-leader".into(), 1)]);
    run.plan.wants.counts.insert("segment_rolls".into(), 5);
    run.plan.wants.leader_changes = 2;
    run.plan.wants.lost_bytes = 30;
    run.plan.wants.reads_of_stale_leader = 3;
    run
}

#[test]
fn all_coverage_is_counted() {
    let finding = rich().check(check);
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
fn coverage_below_a_threshold_is_inconclusive() {
    type More = fn(&mut crate::history::MinCoverage);
    let more: [(More, &str); 6] = [
        (|wants| *wants.ok.get_mut("send").unwrap() += 1, "successful send: 3 of 4"),
        (|wants| *wants.faults.get_mut("power").unwrap() += 1, "faults of class power: 2 of 3"),
        (|wants| *wants.counts.get_mut("segment_rolls").unwrap() += 1, "segment rolls: 5 of 6"),
        (|wants| wants.leader_changes += 1, "leader changes under faults: 2 of 3"),
        (|wants| wants.lost_bytes += 1, "bytes that power losses took: 30 of 31"),
        (|wants| wants.reads_of_stale_leader += 1, "reads while an old leader was cut off: 3 of 4"),
    ];
    for (more, doubt) in more {
        let mut run = rich();
        more(&mut run.plan.wants);
        assert_eq!(run.check(check).doubts, [doubt]);
    }
}

#[test]
fn an_empty_history_is_inconclusive() {
    let finding = History::new().check(check);
    assert_eq!(finding.doubts, ["the history has no operations"]);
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
fn a_harness_failure_is_inconclusive() {
    let failed = Observation::Harness { what: "no way to cut the power".into() };
    let finding = rich().observes(9_000, failed).check(check);
    assert_eq!(finding.doubts.len(), 1);
    assert!(finding.doubts[0].ends_with("no way to cut the power"), "{finding:?}");
}
