//! Tests of the checker for sends that fail without a fault.

use super::story::{Story, fault};
use crate::judge::{Kind, availability};

/// Sends that are refused, the first from 1,000 on, the last until `until`.
fn refuses_until(mut story: Story, until: u64) -> Story {
    for nth in 1..=10 {
        story = story.fails([nth * 1_000, nth * 1_000 + 1]);
    }
    story.fails([until - 1, until])
}

fn found(story: &Story) -> Vec<String> {
    let mut finding = story.told_to(availability::check);
    let found = finding.anomalies.remove(&Kind::Standstill).unwrap_or_default();
    assert_eq!(found.count, found.examples.len() as u64);
    found.examples.into_iter().map(|anomaly| anomaly.what).collect()
}

fn is_found(story: &Story) -> bool {
    !found(story).is_empty()
}

#[test]
fn all_sends_may_fail_for_ten_seconds() {
    assert_eq!(found(&refuses_until(Story::new(), 11_000)), [""; 0]);
    let long = found(&refuses_until(Story::new(), 11_001));
    assert_eq!(long.len(), 1);
    assert!(long[0].starts_with("no send at any node for 10001 ms"), "{long:?}");
    let shown = refuses_until(Story::new(), 11_001).told_to(availability::check);
    let shown = &shown.anomalies[&Kind::Standstill].examples[0];
    assert_eq!(shown.events, [0, 1, 20, 21], "the first and the last");
    // A shorter time without sends later on does not hide it.
    let two = refuses_until(Story::new(), 11_001).sends([12_000, 12_001]).fails([13_000, 13_001]);
    assert!(is_found(&two));
}

#[test]
fn one_that_succeeds_ends_it() {
    let with = |ended| is_found(&refuses_until(Story::new(), 11_001).sends([900, ended]));
    assert!(with(999));
    assert!(!with(1_000));
    assert!(!with(5_000));
    assert!(!with(11_001));
    assert!(with(11_002));
    let hangs = Story::new().fails([1_000, 11_001]);
    assert!(is_found(&hangs));
    assert!(!is_found(&hangs.sends([5_000, 5_001])), "others are served");
}

#[test]
fn attempts_that_lie_far_apart_tell_nothing_of_the_time_between() {
    let pause = |pause: u64| {
        let mut story = Story::new();
        let mut at = 1_000;
        while at < 13_000 {
            story = story.fails([at, at + 1]);
            at += 1 + pause;
        }
        is_found(&story)
    };
    assert!(pause(2_000));
    assert!(!pause(2_001));
}

#[test]
fn a_fault_explains_it() {
    let with = |at| {
        let story = refuses_until(Story::new(), 11_001);
        is_found(&story.breaks(&fault("kill", "n2"), [at, at, at]).ready(at))
    };
    assert!(with(1_000));
    assert!(!with(1_001));
    assert!(!with(11_000));
    assert!(with(11_001));
}

#[test]
fn one_node_may_let_nobody_send_while_others_do() {
    let mut story = refuses_until(Story::new(), 11_001);
    story.node = "n2";
    let story = story.sends([5_000, 5_001]);
    let one = found(&story);
    assert!(one.len() == 1 && one[0].starts_with("no send at n1 for 10001 ms"), "{one:?}");
}
