//! Tests of write downtime and its bounds. Times are in ms.

use super::builder::{History, fault, half, on_leader};
use crate::checker::availability::{Recovery, check, recoveries};
use crate::checker::{Finding, Kind};
use crate::history::{Call, Fault, Message, Observation, Response};

fn measure(run: &History) -> Vec<Recovery> {
    run.check(recoveries)
}

fn alone(run: &History) -> Vec<bool> {
    measure(run).iter().map(|recovery| recovery.alone).collect()
}

#[test]
fn the_downtime_bound_depends_on_the_class_and_the_target() {
    let allowed = |fault: Fault| measure(&History::new().inject(&fault, [1, 2, 3]))[0].allowed_ms;
    for (class, of_leader, of_another) in [
        ("kill", Some(1_500), Some(500)),
        ("moment", Some(1_500), None),
        ("pause", Some(3_500), Some(500)),
        ("part-one-way", Some(3_500), Some(500)),
        ("stale-leader", Some(3_500), None),
        ("restart", Some(200), Some(500)),
        ("transfer", Some(200), None),
        ("upgrade", Some(200), None),
        ("fsfreeze", Some(6_000), Some(500)),
        ("power", Some(3_500), None),
        ("truncate-log", Some(3_500), None),
        ("slow-disk", None, Some(500)),
        ("ns-kill", None, Some(500)),
        ("cpu", None, None),
    ] {
        assert_eq!(allowed(on_leader(class)), of_leader, "{class} of the leader");
        assert_eq!(allowed(fault(class, "n2")), of_another, "{class} of another");
        let most = Fault { majority: true, ..fault(class, "n2") };
        assert_eq!(allowed(most), Some(3_500), "{class} of a majority");
    }
}

#[test]
fn a_gap_counts_from_the_start_of_the_fault() {
    let gap = |[began, settled]: [u64; 2], next: Option<u64>, tried| {
        let mut run = History::new().inject(&fault("kill", "n2"), [began, began, settled]);
        for ended in [100, 800, 810, 1_100, 2_000] {
            run = run.sends([ended - 10, ended]);
        }
        if let Some(next) = next {
            run = run.inject(&fault("kill", "n3"), [next, next, next]);
        }
        measure(&run.ready(settled).fails([tried, tried + 1]))[0].gap_ms
    };
    assert_eq!(gap([790, 1_000], None, 9_000), 290, "sends had stopped long before");
    assert_eq!(gap([790, 1_200], None, 9_000), 900, "until the first send after the fault");
    assert_eq!(gap([1_900, 5_000], None, 4_000), 2_000, "no later send succeeded");
    assert_eq!(gap([790, 1_200], Some(1_300), 9_000), 290, "the next fault accounts for the rest");
    assert_eq!(gap([2_000, 2_100], None, 9_000), 7_000, "no send succeeded after the heal");
    assert_eq!(gap([2_000, 2_100], Some(5_000), 9_000), 3_000);
}

#[test]
fn only_a_successful_workload_send_ends_a_gap() {
    let tx = Message::new(9, 1);
    let sentinel = Message::sentinel(0, 1);
    let half = half(tx);
    let last = Call::Send { key: 0, ids: vec![sentinel], message_group: None, deliver_at: None };
    let run = History::new()
        .sends([490, 500])
        .sends([990, 1_000])
        .inject(&on_leader("kill"), [1_000, 1_010, 1_600])
        .fails([1_100, 1_110])
        .ok([1_200, 1_210], Call::MaxOffset { key: 0 }, Response::MaxOffset { offset: 1 })
        .ok([1_300, 1_310], last, Response::Send { offsets: vec![2] })
        .ok([1_690, 1_700], half, Response::Prepare {})
        .ready(1_800)
        .sends([1_900, 1_910]);
    let measured = measure(&run).remove(0);
    // The send that completed at the fault's start, and the half message.
    assert_eq!((measured.at_ms, measured.gap_ms, measured.sends), (1_000, 700, 2));
    let most = Fault { majority: true, ..on_leader("kill") };
    let run = History::new().sends([990, 1_000]).inject(&most, [1_000, 1_010, 1_600]);
    let run = run.ready(1_800).sends([1_900, 1_910]);
    assert_eq!(measure(&run)[0].gap_ms, 310, "a fault of a majority is measured from its heal");
}

#[test]
fn latency_is_compared_with_the_fault_free_latency() {
    let mut run =
        History::new().inject(&on_leader("slow-disk"), [1_000, 1_000, 2_000]).ready(2_500);
    for at in (0..1_000).step_by(5) {
        run = run.sends([at, at + 10]).sends([1_000 + at, 1_000 + at + 30]);
        // After the heal, and before the cluster is ready.
        run = run.sends([2_000 + at / 5, 2_300 + at / 5]);
    }
    assert_eq!(measure(&run)[0].slower_percent, Some(300));
}

#[test]
fn a_fault_is_alone_if_no_other_overlaps_it() {
    let pair = |class, next| {
        let run = History::new().inject(&fault(class, "n2"), [1_000, 1_000, 1_500]).ready(1_600);
        alone(&run.inject(&fault("kill", "n3"), [next, next, next + 10]).ready(next + 20))
    };
    assert_eq!(pair("kill", 1_599), [false, false]);
    assert_eq!(pair("kill", 1_600), [true, true]);
    // TCP backoff outlasts a partition, and corruption is detected only when it is read.
    for (class, lasts) in [("part-one", 2_000), ("bitflip-log", 5_000), ("truncate-log", 5_000)] {
        assert_eq!(pair(class, 1_500 + lasts - 1), [true, false], "{class}");
        assert_eq!(pair(class, 1_500 + lasts), [true, true], "{class}");
    }
}

#[test]
fn a_node_that_resets_its_state_is_unavailable_until_the_cluster_is_ready() {
    let with = |node: &str, at, ready: Option<u64>| {
        let mut run = History::new().inject(&fault("kill", "n2"), [1_000, 1_000, 1_500]);
        if let Some(ready) = ready {
            run = run.ready(ready);
        }
        alone(&run.observes(at, Observation::StartsOver { node: node.into() }).ready(1_600))
    };
    assert_eq!(with("n3", 900, None), [false]);
    assert_eq!(with("n3", 900, Some(900)), [false], "ready before the reset");
    assert_eq!(with("n3", 900, Some(999)), [true], "recovered before the fault");
    assert_eq!(with("n3", 900, Some(1_000)), [false]);
    assert_eq!(with("n3", 1_600, None), [false]);
    assert_eq!(with("n3", 1_601, None), [true]);
    assert_eq!(with("n2", 1_200, None), [true], "the fault's own target");
}

#[test]
fn a_gap_may_exceed_its_bound_by_the_wake_up_latency() {
    let finding_of = |gap: u64, wake_up_us, torn| {
        let mut run = History::new()
            .inject(&on_leader("kill"), [1_000, 1_000, 1_200])
            .ready(1_300)
            .sends([990, 1_000])
            .sends([999 + gap, 1_000 + gap])
            .observes(0, Observation::Calibration { p99_us: wake_up_us })
            .observes(1, Observation::Calibration { p99_us: 0 });
        if torn {
            run = run.inject(&fault("torn", "n2"), [9_000, 9_000, 9_000]).ready(9_000);
        }
        run.check(check)
    };
    let slow = |finding: &Finding| finding.anomalies.contains_key(&Kind::SlowRecovery);
    for (most, wake_up_us, torn) in
        [(1_500, 0, false), (1_540, 10_000, false), (2_040, 10_000, true), (1_900, 100_000, false)]
    {
        assert!(!slow(&finding_of(most, wake_up_us, torn)), "{most} with {wake_up_us}");
        let finding = finding_of(most + 1, wake_up_us, torn);
        assert!(slow(&finding), "{most} with {wake_up_us}");
        let shown = &finding.anomalies[&Kind::SlowRecovery].examples;
        assert_eq!(shown[0].events, [0, 1, 2], "the fault's events");
    }
    // On a machine that is too busy, the result is unknown.
    assert_eq!(finding_of(1_900, 100_001, false).doubts, Vec::<String>::new());
    let finding = finding_of(1_901, 100_001, false);
    assert!(!slow(&finding) && finding.doubts.len() == 1, "{finding:?}");
}

#[test]
fn seconds_within_a_downtime_bound_are_counted_separately() {
    let majority = Fault { majority: true, ..fault("kill", "n2") };
    let mut run = History::new()
        .inject(&on_leader("kill"), [2_000, 2_100, 2_600])
        .ready(2_700)
        .inject(&majority, [7_000, 7_010, 8_200])
        .ready(8_300);
    for ended in [500, 2_050, 4_500, 9_500] {
        run = run.sends([ended - 10, ended]);
    }
    let half = half(Message::new(9, 1));
    run = run.ok([5_490, 5_500], half, Response::Prepare {});
    let counts = run.fails([10_200, 10_210]).check(check).counts;
    // Ten, less the two without a majority.
    assert_eq!(counts["seconds with a majority"], 8);
    assert_eq!(counts["seconds with a majority and a send"], 5);
    // The fourth second; no fault explains the second and the seventh.
    assert_eq!(counts["seconds that a fault may cost"], 1);
    assert_eq!(counts["longest gap between sends in ms"], 2_450);
}
