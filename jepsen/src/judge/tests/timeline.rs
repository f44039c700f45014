//! Tests of the fault and leader intervals.

use super::story::{Story, fault, leaders, message as m, refused, send};
use crate::history::{Fault, Op};
use crate::judge::reigns::Reigns;
use crate::judge::{MS, Timeline};

fn of<T>(story: &Story, what: impl Fn(&Timeline) -> T) -> T {
    story.told_to(|case| what(&case.timeline))
}

fn calm(story: &Story) -> Vec<(u64, u64)> {
    let ms = |time: u64| if time == u64::MAX { time } else { time / MS };
    of(story, |timeline| timeline.calm_stretches().map(|(from, to)| (ms(from), ms(to))).collect())
}

fn broken([began, healed]: [u64; 2], ready: u64) -> Story {
    Story::new().breaks(&leaders("kill"), [began, began, healed]).ready(ready)
}

#[test]
fn it_is_calm_before_a_fault_and_once_the_cluster_has_settled() {
    let end = u64::MAX;
    assert_eq!(calm(&Story::new()), [(0, end)]);
    assert_eq!(calm(&broken([100, 200], 300)), [(0, 100), (300, end)]);
    assert_eq!(calm(&broken([0, 200], 200)), [(200, end)]);
    assert_eq!(calm(&broken([100, 200], 199)), [(0, 100)], "nobody saw it settle");
    let next = |began| broken([100, 200], 300).breaks(&fault("kill", "n2"), [began, began, 350]);
    assert_eq!(calm(&next(300).ready(400)), [(0, 100), (400, end)]);
    assert_eq!(calm(&next(301).ready(400)), [(0, 100), (300, 301), (400, end)]);
    assert_eq!(calm(&next(150).ready(400)), [(0, 100), (400, end)]);
}

#[test]
fn who_was_touched_for_nothing_was_away_all_the_same() {
    let story = Story::new().skips(&leaders("bitflip-state"), [300, 500]).ready(900);
    assert_eq!(calm(&story), [(0, 300), (900, u64::MAX)]);
    assert_eq!(of(&story, |timeline| timeline.bands[0].installed), None);
}

#[test]
fn a_time_is_calm_as_a_whole_or_not() {
    let story = broken([100, 200], 300);
    let within = |from, to| of(&story, |timeline| timeline.calm(from * MS, to * MS).is_some());
    assert!(within(0, 100) && !within(0, 101));
    assert!(!within(299, 400) && within(300, 400));
    let settled = |at| of(&story, |timeline| timeline.settled_at(at * MS) / MS);
    assert_eq!([99, 100, 299, 500].map(settled), [0, 300, 300, 300]);
    let never = Story::new().breaks(&fault("kill", "n2"), [100, 100, 200]);
    assert_eq!(of(&never, |timeline| timeline.settled_at(100 * MS)), u64::MAX);
}

#[test]
fn an_operation_may_have_been_asked_twice_when_its_leader_was_hit() {
    let hit = |story: &Story, [began, ended]: [u64; 2]| {
        let story = story.clone().asks([began, ended], send(m(1)), refused());
        let op: Op = story.told_to(|case| case.record.ops[0].clone());
        of(&story, |timeline| timeline.leader_was_hit(&op))
    };
    let leader = broken([100, 200], 300);
    assert_eq!(
        [[50, 100], [50, 101], [199, 250], [200, 250]].map(|when| hit(&leader, when)),
        [false, true, true, false]
    );
    let other = Story::new().breaks(&fault("kill", "n2"), [100, 100, 200]).ready(300);
    assert!(!hit(&other, [50, 250]));
    // Another leader was there for two seconds at most before anybody saw it.
    let next = Story::new().leads(0, "n1", 1).leads(5_000, "n2", 2);
    let times = [[2_990, 3_000], [2_990, 3_001], [4_999, 5_000], [5_000, 5_001]];
    assert_eq!(times.map(|when| hit(&next, when)), [false, true, true, false]);
}

#[test]
fn a_clock_that_jumped_counts_where_its_node_may_have_led() {
    let jump = |fault| Fault { skew_ms: Some(100), ..fault };
    let jumped = |story: &Story, from, to| of(story, |t| t.jumped_ms(from * MS, to * MS));
    let skewed = |story: &Story, from, to| of(story, |t| t.skewed_ms(from * MS, to * MS));
    let leader = Story::new().breaks(&jump(leaders("clock-bump")), [100, 100, 200]).ready(300);
    assert_eq!([(0, 100), (0, 101)].map(|(from, to)| jumped(&leader, from, to)), [0, 100]);
    assert_eq!([(299, 400), (300, 400)].map(|(from, to)| jumped(&leader, from, to)), [100, 0]);
    // What is ahead runs at half speed until the others have caught up.
    assert_eq!([(399, 500), (400, 500)].map(|(from, to)| skewed(&leader, from, to)), [100, 0]);
    let other = || Story::new().breaks(&jump(fault("clock-bump", "n2")), [5_000, 5_000, 6_000]);
    let seen =
        |node| jumped(&other().ready(6_100).leads(0, "n1", 1).leads(5_500, node, 2), 0, 9_000);
    assert_eq!((seen("n2"), seen("n3")), (100, 0));
}

#[test]
fn a_leader_ruled_before_it_was_seen_and_until_the_next_one_was() {
    let story = Story::new().leads(5_000, "n1", 1).leads(10_000, "n2", 2).leads(20_000, "n1", 4);
    let reigns = story.told_to(|case| Reigns::of(case.record));
    let led = |node, from, to| reigns.may_have_led(node, from * MS, to * MS);
    assert!(!led("n1", 2_000, 3_000) && led("n1", 2_000, 3_001));
    assert!(led("n1", 9_999, 12_000) && !led("n1", 10_000, 12_000));
    assert!(!led("n2", 7_000, 8_000) && led("n2", 7_000, 8_001));
    // Of term 3 nothing is known but that it had ended when the next one was seen.
    assert!(!led("n3", 16_000, 17_000) && led("n3", 16_000, 17_001));
    assert!(led("n3", 19_999, 21_000) && !led("n3", 20_000, 21_000));
}

#[test]
fn the_last_heal_is_that_of_all_faults() {
    let two = broken([100, 900], 950).breaks(&fault("kill", "n2"), [200, 200, 300]);
    assert_eq!(of(&two, Timeline::last_heal), Some(900 * MS));
    assert_eq!(of(&Story::new(), Timeline::last_heal), Some(0));
    let skipped =
        two.skips(&fault("enospc", "n1"), [400, 500]).skips(&fault("enospc", "n2"), [600, 700]);
    assert_eq!(of(&skipped, |timeline| timeline.skipped["enospc"]), 2);
}
