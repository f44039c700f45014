//! Tests of the fault and leader intervals.

use super::builder::{History, fault, message as m, on_leader, refused, send};
use crate::checker::leaderships::Leaderships;
use crate::checker::{MS, Timeline};
use crate::history::{Fault, Op};

fn of<T>(run: &History, what: impl Fn(&Timeline) -> T) -> T {
    run.check(|ctx| what(&ctx.timeline))
}

fn calm(run: &History) -> Vec<(u64, u64)> {
    let ms = |time: u64| if time == u64::MAX { time } else { time / MS };
    of(run, |timeline| timeline.calm_stretches().map(|(from, to)| (ms(from), ms(to))).collect())
}

fn faulty([began, healed]: [u64; 2], ready: u64) -> History {
    History::new().inject(&on_leader("kill"), [began, began, healed]).ready(ready)
}

#[test]
fn time_before_a_fault_and_after_its_recovery_is_fault_free() {
    let end = u64::MAX;
    assert_eq!(calm(&History::new()), [(0, end)]);
    assert_eq!(calm(&faulty([100, 200], 300)), [(0, 100), (300, end)]);
    assert_eq!(calm(&faulty([0, 200], 200)), [(200, end)]);
    assert_eq!(calm(&faulty([100, 200], 199)), [(0, 100)], "never observed ready");
    let next = |began| faulty([100, 200], 300).inject(&fault("kill", "n2"), [began, began, 350]);
    assert_eq!(calm(&next(300).ready(400)), [(0, 100), (400, end)]);
    assert_eq!(calm(&next(301).ready(400)), [(0, 100), (300, 301), (400, end)]);
    assert_eq!(calm(&next(150).ready(400)), [(0, 100), (400, end)]);
}

#[test]
fn a_fault_without_effect_still_interrupts_its_targets() {
    let run = History::new().skips(&on_leader("bitflip-state"), [300, 500]).ready(900);
    assert_eq!(calm(&run), [(0, 300), (900, u64::MAX)]);
    assert_eq!(of(&run, |timeline| timeline.bands[0].installed), None);
}

#[test]
fn an_interval_is_fault_free_only_as_a_whole() {
    let run = faulty([100, 200], 300);
    let within = |from, to| of(&run, |timeline| timeline.calm(from * MS, to * MS).is_some());
    assert!(within(0, 100) && !within(0, 101));
    assert!(!within(299, 400) && within(300, 400));
    let settled = |at| of(&run, |timeline| timeline.settled_at(at * MS) / MS);
    assert_eq!([99, 100, 299, 500].map(settled), [0, 300, 300, 300]);
    let never = History::new().inject(&fault("kill", "n2"), [100, 100, 200]);
    assert_eq!(of(&never, |timeline| timeline.settled_at(100 * MS)), u64::MAX);
}

#[test]
fn an_operation_may_have_been_retried_during_a_leader_fault_or_change() {
    let hit = |run: &History, [began, ended]: [u64; 2]| {
        let run = run.clone().op([began, ended], send(m(1)), refused());
        let op: Op = run.check(|ctx| ctx.record.ops[0].clone());
        of(&run, |timeline| timeline.leader_was_hit(&op))
    };
    let leader = faulty([100, 200], 300);
    assert_eq!(
        [[50, 100], [50, 101], [199, 250], [200, 250]].map(|when| hit(&leader, when)),
        [false, true, true, false]
    );
    let other = History::new().inject(&fault("kill", "n2"), [100, 100, 200]).ready(300);
    assert!(!hit(&other, [50, 250]));
    // A new leader may lead for up to two seconds before it is observed.
    let next = History::new().leads(0, "n1", 1).leads(5_000, "n2", 2);
    let times = [[2_990, 3_000], [2_990, 3_001], [4_999, 5_000], [5_000, 5_001]];
    assert_eq!(times.map(|when| hit(&next, when)), [false, true, true, false]);
}

#[test]
fn a_clock_jump_counts_if_its_node_may_have_led() {
    let jump = |fault| Fault { skew_ms: Some(100), ..fault };
    let jumped = |run: &History, from, to| of(run, |t| t.jumped_ms(from * MS, to * MS));
    let skewed = |run: &History, from, to| of(run, |t| t.skewed_ms(from * MS, to * MS));
    let leader = History::new().inject(&jump(on_leader("clock-bump")), [100, 100, 200]).ready(300);
    assert_eq!([(0, 100), (0, 101)].map(|(from, to)| jumped(&leader, from, to)), [0, 100]);
    assert_eq!([(299, 400), (300, 400)].map(|(from, to)| jumped(&leader, from, to)), [100, 0]);
    // A log time that is ahead runs at half speed until the clocks have caught up.
    assert_eq!([(399, 500), (400, 500)].map(|(from, to)| skewed(&leader, from, to)), [100, 0]);
    let other = || History::new().inject(&jump(fault("clock-bump", "n2")), [5_000, 5_000, 6_000]);
    let seen =
        |node| jumped(&other().ready(6_100).leads(0, "n1", 1).leads(5_500, node, 2), 0, 9_000);
    assert_eq!((seen("n2"), seen("n3")), (100, 0));
}

#[test]
fn a_leadership_starts_before_its_observation_and_ends_at_the_next() {
    let run = History::new().leads(5_000, "n1", 1).leads(10_000, "n2", 2).leads(20_000, "n1", 4);
    let leaderships = run.check(|ctx| Leaderships::of(ctx.record));
    let led = |node, from, to| leaderships.may_have_led(node, from * MS, to * MS);
    assert!(!led("n1", 2_000, 3_000) && led("n1", 2_000, 3_001));
    assert!(led("n1", 9_999, 12_000) && !led("n1", 10_000, 12_000));
    assert!(!led("n2", 7_000, 8_000) && led("n2", 7_000, 8_001));
    // Term 3 was never observed; it had ended by the observation of term 4.
    assert!(!led("n3", 16_000, 17_000) && led("n3", 16_000, 17_001));
    assert!(led("n3", 19_999, 21_000) && !led("n3", 20_000, 21_000));
}

#[test]
fn the_last_heal_is_the_latest_of_all_faults() {
    let two = faulty([100, 900], 950).inject(&fault("kill", "n2"), [200, 200, 300]);
    assert_eq!(of(&two, Timeline::last_heal), Some(900 * MS));
    assert_eq!(of(&History::new(), Timeline::last_heal), Some(0));
    let skipped =
        two.skips(&fault("enospc", "n1"), [400, 500]).skips(&fault("enospc", "n2"), [600, 700]);
    assert_eq!(of(&skipped, |timeline| timeline.skipped["enospc"]), 2);
}
