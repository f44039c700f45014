//! Tests of write downtime and its bounds. Times are in ms.

use super::story::{Story, fault, half, leaders};
use crate::history::{Answer, Call, Fault, Message, Observation};
use crate::judge::availability::{Recovery, check, recoveries};
use crate::judge::{Finding, Kind};

fn costs(story: &Story) -> Vec<Recovery> {
    story.told_to(recoveries)
}

fn alone(story: &Story) -> Vec<bool> {
    costs(story).iter().map(|recovery| recovery.alone).collect()
}

#[test]
fn what_a_fault_may_cost_depends_on_whom_it_takes() {
    let allowed = |fault: Fault| costs(&Story::new().breaks(&fault, [1, 2, 3]))[0].allowed_ms;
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
        assert_eq!(allowed(leaders(class)), of_leader, "{class} of the leader");
        assert_eq!(allowed(fault(class, "n2")), of_another, "{class} of another");
        let most = Fault { majority: true, ..fault(class, "n2") };
        assert_eq!(allowed(most), Some(3_500), "{class} of a majority");
    }
}

#[test]
fn a_fault_costs_what_it_stopped_since_it_began() {
    let gap = |[began, settled]: [u64; 2], next: Option<u64>, tried| {
        let mut story = Story::new().breaks(&fault("kill", "n2"), [began, began, settled]);
        for ended in [100, 800, 810, 1_100, 2_000] {
            story = story.sends([ended - 10, ended]);
        }
        if let Some(next) = next {
            story = story.breaks(&fault("kill", "n3"), [next, next, next]);
        }
        costs(&story.ready(settled).fails([tried, tried + 1]))[0].gap_ms
    };
    assert_eq!(gap([790, 1_000], None, 9_000), 290, "sends had stopped long before");
    assert_eq!(gap([790, 1_200], None, 9_000), 900, "until the first one after it");
    assert_eq!(gap([1_900, 5_000], None, 4_000), 2_000, "nothing succeeded any more");
    assert_eq!(gap([790, 1_200], Some(1_300), 9_000), 290, "the next fault stopped the rest");
    assert_eq!(gap([2_000, 2_100], None, 9_000), 7_000, "it was over, and nothing succeeded");
    assert_eq!(gap([2_000, 2_100], Some(5_000), 9_000), 3_000);
}

#[test]
fn work_that_succeeds_ends_a_gap_and_nothing_else_does() {
    let (tx, sentinel) = (Message::new(9, 1), Message::sentinel(0, 1));
    let half = half(tx);
    let last = Call::Send { key: 0, ids: vec![sentinel], message_group: None, deliver_at: None };
    let story = Story::new()
        .sends([490, 500])
        .sends([990, 1_000])
        .breaks(&leaders("kill"), [1_000, 1_010, 1_600])
        .fails([1_100, 1_110])
        .told([1_200, 1_210], Call::MaxOffset { key: 0 }, Answer::MaxOffset { offset: 1 })
        .told([1_300, 1_310], last, Answer::Send { offsets: vec![2] })
        .told([1_690, 1_700], half, Answer::Prepare {})
        .ready(1_800)
        .sends([1_900, 1_910]);
    let cost = costs(&story).remove(0);
    // The one that ended as it began, and the half message.
    assert_eq!((cost.at_ms, cost.gap_ms, cost.sends), (1_000, 700, 2));
    let most = Fault { majority: true, ..leaders("kill") };
    let story = Story::new().sends([990, 1_000]).breaks(&most, [1_000, 1_010, 1_600]);
    let story = story.ready(1_800).sends([1_900, 1_910]);
    assert_eq!(costs(&story)[0].gap_ms, 310, "who takes a majority is judged from its end on");
}

#[test]
fn sends_are_slower_than_while_nothing_was_broken() {
    let mut story = Story::new().breaks(&leaders("slow-disk"), [1_000, 1_000, 2_000]).ready(2_500);
    for at in (0..1_000).step_by(5) {
        story = story.sends([at, at + 10]).sends([1_000 + at, 1_000 + at + 30]);
        // After it was taken away, and before the cluster had settled.
        story = story.sends([2_000 + at / 5, 2_300 + at / 5]);
    }
    assert_eq!(costs(&story)[0].slower_percent, Some(300));
}

#[test]
fn a_fault_is_alone_if_no_other_reaches_into_its_time() {
    let pair = |class, next| {
        let story = Story::new().breaks(&fault(class, "n2"), [1_000, 1_000, 1_500]).ready(1_600);
        alone(&story.breaks(&fault("kill", "n3"), [next, next, next + 10]).ready(next + 20))
    };
    assert_eq!(pair("kill", 1_599), [false, false]);
    assert_eq!(pair("kill", 1_600), [true, true]);
    // Connections may be silent for as long again, and damage is found when it is read.
    for (class, lasts) in [("part-one", 2_000), ("bitflip-log", 5_000), ("truncate-log", 5_000)] {
        assert_eq!(pair(class, 1_500 + lasts - 1), [true, false], "{class}");
        assert_eq!(pair(class, 1_500 + lasts), [true, true], "{class}");
    }
}

#[test]
fn a_node_that_starts_over_is_away_until_all_are_ready() {
    let with = |node: &str, at, ready: Option<u64>| {
        let mut story = Story::new().breaks(&fault("kill", "n2"), [1_000, 1_000, 1_500]);
        if let Some(ready) = ready {
            story = story.ready(ready);
        }
        alone(&story.sees(at, Observation::StartsOver { node: node.into() }).ready(1_600))
    };
    assert_eq!(with("n3", 900, None), [false]);
    assert_eq!(with("n3", 900, Some(900)), [false], "that was before");
    assert_eq!(with("n3", 900, Some(999)), [true], "it was back");
    assert_eq!(with("n3", 900, Some(1_000)), [false]);
    assert_eq!(with("n3", 1_600, None), [false]);
    assert_eq!(with("n3", 1_601, None), [true]);
    assert_eq!(with("n2", 1_200, None), [true], "its own doing");
}

#[test]
fn a_gap_is_too_long_beyond_what_is_allowed_and_how_late_this_machine_wakes() {
    let judged = |gap: u64, woken_us, torn| {
        let mut story = Story::new()
            .breaks(&leaders("kill"), [1_000, 1_000, 1_200])
            .ready(1_300)
            .sends([990, 1_000])
            .sends([999 + gap, 1_000 + gap])
            .sees(0, Observation::Calibration { p99_us: woken_us })
            .sees(1, Observation::Calibration { p99_us: 0 });
        if torn {
            story = story.breaks(&fault("torn", "n2"), [9_000, 9_000, 9_000]).ready(9_000);
        }
        story.told_to(check)
    };
    let slow = |finding: &Finding| finding.anomalies.contains_key(&Kind::SlowRecovery);
    for (most, woken_us, torn) in
        [(1_500, 0, false), (1_540, 10_000, false), (2_040, 10_000, true), (1_900, 100_000, false)]
    {
        assert!(!slow(&judged(most, woken_us, torn)), "{most} with {woken_us}");
        let finding = judged(most + 1, woken_us, torn);
        assert!(slow(&finding), "{most} with {woken_us}");
        let shown = &finding.anomalies[&Kind::SlowRecovery].examples;
        assert_eq!(shown[0].events, [0, 1, 2], "those of the fault");
    }
    // A machine that wakes nobody in time cannot judge.
    assert_eq!(judged(1_900, 100_001, false).doubts, Vec::<String>::new());
    let finding = judged(1_901, 100_001, false);
    assert!(!slow(&finding) && finding.doubts.len() == 1, "{finding:?}");
}

#[test]
fn seconds_without_a_send_are_told_from_those_that_a_fault_may_cost() {
    let majority = Fault { majority: true, ..fault("kill", "n2") };
    let mut story = Story::new()
        .breaks(&leaders("kill"), [2_000, 2_100, 2_600])
        .ready(2_700)
        .breaks(&majority, [7_000, 7_010, 8_200])
        .ready(8_300);
    for ended in [500, 2_050, 4_500, 9_500] {
        story = story.sends([ended - 10, ended]);
    }
    let half = half(Message::new(9, 1));
    story = story.told([5_490, 5_500], half, Answer::Prepare {});
    let counts = story.fails([10_200, 10_210]).told_to(check).counts;
    // Ten, without the two in which no majority was up.
    assert_eq!(counts["seconds with a majority"], 8);
    assert_eq!(counts["seconds with a majority and a send"], 5);
    // The fourth; nothing explains the second and the seventh.
    assert_eq!(counts["seconds that a fault may cost"], 1);
    assert_eq!(counts["longest gap between sends in ms"], 2_450);
}
