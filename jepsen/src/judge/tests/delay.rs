//! Tests of the delay checker: delivery at or soon after the due time.

use super::story::{self, Story, fault, leaders, message as m, unknown};
use crate::history::{Answer, Call, Fault, Message};
use crate::judge::{Kind, delay};

const WALL: u64 = 1_790_000_000_000;
/// When the message is due.
const DUE: u64 = 10_000;

impl Story {
    /// A message is sent that must not come before a time.
    fn delays(self, when: [u64; 2], id: Message, due: u64) -> Self {
        self.told(when, story::delayed(id, WALL + due), Answer::Send { offsets: vec![] })
    }
}

fn delayed() -> Story {
    let mut story = Story::new();
    story.plan.wall_start_ms = WALL;
    story.delays([0, 10], m(1), DUE)
}

#[test]
fn no_message_comes_before_its_time() {
    let came = |story: &Story, ended| {
        let finding = story.clone().gets([ended - 10, ended], &[m(1)]).told_to(delay::check);
        finding.anomalies.get(&Kind::Early).map(|found| found.examples[0].what.clone())
    };
    // Two readings of time may differ by 50 ms.
    assert_eq!(came(&delayed(), DUE - 50), None);
    let early = came(&delayed(), DUE - 51).expect("an anomaly");
    assert!(early.ends_with("51 ms before its time"), "{early}");
    let jump = Fault { skew_ms: Some(100), ..leaders("clock-bump") };
    let jumped = delayed().breaks(&jump, [5_000, 5_000, 6_000]).ready(6_100);
    assert_eq!(came(&jumped, DUE - 150), None);
    assert!(came(&jumped, DUE - 151).is_some());
}

/// A receive that had waited may have the message at this time, and not later.
fn assert_late_after(at: u64, story: &Story) {
    let came = |ended| story.clone().gets([0, ended], &[m(1)]).shows(delay::check);
    assert_eq!(came(at), [], "{at} is soon enough");
    assert_eq!(came(at + 1), [(Kind::Late, 1)], "after {at}");
}

#[test]
fn it_comes_soon_after_its_time() {
    assert_late_after(11_050, &delayed());
    let mut past = Story::new();
    past.plan.wall_start_ms = WALL;
    assert_late_after(6_050, &past.delays([0, 5_000], m(1), 100));
    // After a fault there is more time, from when all had settled.
    let broken =
        |at: u64, ready| delayed().breaks(&fault("kill", "n2"), [at, at, at + 100]).ready(ready);
    assert_late_after(11_050, &broken(5_000, 5_200));
    assert_late_after(12_049, &broken(9_000, 9_999));
    assert_late_after(12_250, &broken(9_000, 10_200));
    assert_late_after(12_750, &broken(10_500, 10_700));
    assert_late_after(11_050, &broken(11_000, 11_200));
    // By as much as a clock jumped, the log's time may be behind.
    let jump = Fault { skew_ms: Some(300), ..leaders("clock-bump") };
    assert_late_after(12_351, &delayed().breaks(&jump, [9_000, 9_000, 9_100]).ready(10_001));
    let text = delayed().gets([0, 11_051], &[m(1)]).told_to(delay::check);
    let what = &text.anomalies[&Kind::Late].examples[0].what;
    assert!(what.ends_with("1051 ms after its time"), "{what}");
}

#[test]
fn who_asks_later_cannot_tell_how_late_it_was() {
    let came = |began| delayed().gets([began, 20_000], &[m(1)]).shows(delay::check);
    assert_eq!(came(DUE), [(Kind::Late, 1)]);
    assert_eq!(came(DUE + 1), []);
    // Unless another one has found nothing before.
    let nothing = |began| {
        let story = delayed().gets([began, began + 5], &[]).gets([19_000, 20_000], &[m(1)]);
        story.shows(delay::check)
    };
    assert_eq!(nothing(11_050), [(Kind::Late, 1)]);
    assert_eq!(nothing(11_049), []);
    let buried = delayed().gets([11_050, 11_055], &[]).buries([20_000, 20_010], &[m(1)]);
    assert_eq!(buried.shows(delay::check), []);
    // Another receive may have had it meanwhile.
    let call = delayed().receive(None);
    let taken = delayed().asks([10_500, 10_600], call, unknown()).gets([0, 12_000], &[m(1)]);
    assert_eq!(taken.shows(delay::check), []);
}

#[test]
fn what_was_taken_back_does_not_come() {
    let recall = |done| {
        let story = delayed().told([20, 30], Call::Recall { id: m(1) }, Answer::Recall { done });
        story.gets([0, 20_000], &[m(1)]).shows(delay::check)
    };
    assert_eq!(recall(true), [(Kind::RecalledButDelivered, 1)]);
    assert_eq!(recall(false), [(Kind::Late, 1)], "it was not");
}

#[test]
fn while_nothing_is_broken_nearly_all_are_nearly_on_time() {
    let judged = |count: u32, late: u32, by: u64, broken: bool| {
        let mut story = Story::new();
        story.plan.wall_start_ms = WALL;
        for nth in 0..count {
            let due = 1_000 + u64::from(nth);
            let ended = if nth < late { due + by } else { due };
            story = story.delays([0, 10], m(nth), due).gets([20, ended], &[m(nth)]);
        }
        if broken {
            story = story.breaks(&fault("kill", "n2"), [90_000, 90_000, 90_000]).ready(90_000);
        }
        story.told_to(delay::check)
    };
    let late = |count, late, by, broken| !judged(count, late, by, broken).anomalies.is_empty();
    assert!(late(100, 2, 101, false));
    assert!(!late(100, 2, 100, false));
    assert!(!late(100, 1, 101, false), "one of a hundred may be");
    assert!(!late(99, 99, 101, false), "of fewer, nothing can be told");
    assert!(!late(100, 2, 101, true));
    let finding = judged(200, 3, 150, false);
    assert_eq!(finding.counts["lateness of billing in ms at the 99th percentile"], 150);
    let what = &finding.anomalies[&Kind::Late].examples[0].what;
    assert!(what.contains("150 ms late") && what.ends_with("150 ms at most"), "{what}");
    assert_eq!(finding.counts["delayed messages"], 200);
}
