//! Tests of the delay checker: delivery at or soon after the due time.

use super::builder::{self, History, fault, message as m, on_leader, unknown};
use crate::checker::{Kind, delay};
use crate::history::{Call, Fault, Message, Response};

const WALL: u64 = 1_790_000_000_000;
const DUE: u64 = 10_000;

impl History {
    /// Sends a delayed message.
    fn delays(self, when: [u64; 2], id: Message, due: u64) -> Self {
        self.ok(when, builder::delayed(id, WALL + due), Response::Send { offsets: vec![] })
    }
}

fn delayed() -> History {
    let mut run = History::new();
    run.plan.wall_start_ms = WALL;
    run.delays([0, 10], m(1), DUE)
}

#[test]
fn no_message_is_delivered_before_its_due_time() {
    let came = |run: &History, ended| {
        let finding = run.clone().gets([ended - 10, ended], &[m(1)]).check(delay::check);
        finding.anomalies.get(&Kind::Early).map(|found| found.examples[0].what.clone())
    };
    // The clock slack is 50 ms.
    assert_eq!(came(&delayed(), DUE - 50), None);
    let early = came(&delayed(), DUE - 51).expect("an anomaly");
    assert!(early.ends_with("51 ms early"), "{early}");
    let jump = Fault { skew_ms: Some(100), ..on_leader("clock-bump") };
    let jumped = delayed().inject(&jump, [5_000, 5_000, 6_000]).ready(6_100);
    assert_eq!(came(&jumped, DUE - 150), None);
    assert!(came(&jumped, DUE - 151).is_some());
}

/// Asserts that `at` is the latest valid delivery time for a waiting receive.
fn assert_late_after(at: u64, run: &History) {
    let came = |ended| run.clone().gets([0, ended], &[m(1)]).anomalies(delay::check);
    assert_eq!(came(at), [], "{at} is soon enough");
    assert_eq!(came(at + 1), [(Kind::Late, 1)], "after {at}");
}

#[test]
fn a_message_is_delivered_soon_after_its_due_time() {
    assert_late_after(11_050, &delayed());
    let mut past = History::new();
    past.plan.wall_start_ms = WALL;
    assert_late_after(6_050, &past.delays([0, 5_000], m(1), 100));
    // After a fault the limit is longer, and counts from when the cluster is ready.
    let faulty =
        |at: u64, ready| delayed().inject(&fault("kill", "n2"), [at, at, at + 100]).ready(ready);
    assert_late_after(11_050, &faulty(5_000, 5_200));
    assert_late_after(12_049, &faulty(9_000, 9_999));
    assert_late_after(12_250, &faulty(9_000, 10_200));
    assert_late_after(12_750, &faulty(10_500, 10_700));
    assert_late_after(11_050, &faulty(11_000, 11_200));
    // The log time may lag by the size of a clock jump.
    let jump = Fault { skew_ms: Some(300), ..on_leader("clock-bump") };
    assert_late_after(12_351, &delayed().inject(&jump, [9_000, 9_000, 9_100]).ready(10_001));
    let text = delayed().gets([0, 11_051], &[m(1)]).check(delay::check);
    let what = &text.anomalies[&Kind::Late].examples[0].what;
    assert!(what.ends_with("1051 ms late"), "{what}");
}

#[test]
fn a_receive_invoked_after_the_due_time_does_not_measure_lateness() {
    let came = |began| delayed().gets([began, 20_000], &[m(1)]).anomalies(delay::check);
    assert_eq!(came(DUE), [(Kind::Late, 1)]);
    assert_eq!(came(DUE + 1), []);
    // Unless an earlier receive was empty.
    let empty = |began| {
        let run = delayed().gets([began, began + 5], &[]).gets([19_000, 20_000], &[m(1)]);
        run.anomalies(delay::check)
    };
    assert_eq!(empty(11_050), [(Kind::Late, 1)]);
    assert_eq!(empty(11_049), []);
    let dead = delayed().gets([11_050, 11_055], &[]).dead_letters([20_000, 20_010], &[m(1)]);
    assert_eq!(dead.anomalies(delay::check), []);
    // An indeterminate receive may have leased the message.
    let call = delayed().receive(None);
    let taken = delayed().op([10_500, 10_600], call, unknown()).gets([0, 12_000], &[m(1)]);
    assert_eq!(taken.anomalies(delay::check), []);
}

#[test]
fn a_recalled_message_is_not_delivered() {
    let recall = |done| {
        let run = delayed().ok([20, 30], Call::Recall { id: m(1) }, Response::Recall { done });
        run.gets([0, 20_000], &[m(1)]).anomalies(delay::check)
    };
    assert_eq!(recall(true), [(Kind::RecalledButDelivered, 1)]);
    assert_eq!(recall(false), [(Kind::Late, 1)], "the recall failed");
}

#[test]
fn p99_lateness_is_bounded_without_faults() {
    let finding_of = |count: u32, late: u32, by: u64, faulty: bool| {
        let mut run = History::new();
        run.plan.wall_start_ms = WALL;
        for nth in 0..count {
            let due = 1_000 + u64::from(nth);
            let ended = if nth < late { due + by } else { due };
            run = run.delays([0, 10], m(nth), due).gets([20, ended], &[m(nth)]);
        }
        if faulty {
            run = run.inject(&fault("kill", "n2"), [90_000, 90_000, 90_000]).ready(90_000);
        }
        run.check(delay::check)
    };
    let late = |count, late, by, faulty| !finding_of(count, late, by, faulty).anomalies.is_empty();
    assert!(late(100, 2, 101, false));
    assert!(!late(100, 2, 100, false));
    assert!(!late(100, 1, 101, false), "one in a hundred may be late");
    assert!(!late(99, 99, 101, false), "too few samples");
    assert!(!late(100, 2, 101, true));
    let finding = finding_of(200, 3, 150, false);
    assert_eq!(finding.counts["lateness of billing in ms at the 99th percentile"], 150);
    let what = &finding.anomalies[&Kind::Late].examples[0].what;
    assert!(what.contains("150 ms late") && what.ends_with("150 ms at most"), "{what}");
    assert_eq!(finding.counts["delayed messages"], 200);
}
