//! Tests of the checker for sends that fail without a fault.

use super::builder::{History, fault};
use crate::checker::{Kind, availability};

/// Adds failed sends from 1,000 until `until`.
fn refuses_until(mut run: History, until: u64) -> History {
    for nth in 1..=10 {
        run = run.fails([nth * 1_000, nth * 1_000 + 1]);
    }
    run.fails([until - 1, until])
}

fn found(run: &History) -> Vec<String> {
    let mut finding = run.check(availability::check);
    let found = finding.anomalies.remove(&Kind::Standstill).unwrap_or_default();
    assert_eq!(found.count, found.examples.len() as u64);
    found.examples.into_iter().map(|anomaly| anomaly.what).collect()
}

fn is_found(run: &History) -> bool {
    !found(run).is_empty()
}

#[test]
fn all_sends_may_fail_for_ten_seconds() {
    assert_eq!(found(&refuses_until(History::new(), 11_000)), [""; 0]);
    let long = found(&refuses_until(History::new(), 11_001));
    assert_eq!(long.len(), 1);
    assert!(long[0].starts_with("no send to any node succeeded for 10001 ms"), "{long:?}");
    let shown = refuses_until(History::new(), 11_001).check(availability::check);
    let shown = &shown.anomalies[&Kind::Standstill].examples[0];
    assert_eq!(shown.events, [0, 1, 20, 21], "the first and the last");
    // A later, shorter outage does not hide it.
    let two = refuses_until(History::new(), 11_001).sends([12_000, 12_001]).fails([13_000, 13_001]);
    assert!(is_found(&two));
}

#[test]
fn a_successful_send_ends_a_standstill() {
    let with = |ended| is_found(&refuses_until(History::new(), 11_001).sends([900, ended]));
    assert!(with(999));
    assert!(!with(1_000));
    assert!(!with(5_000));
    assert!(!with(11_001));
    assert!(with(11_002));
    let hangs = History::new().fails([1_000, 11_001]);
    assert!(is_found(&hangs));
    assert!(!is_found(&hangs.sends([5_000, 5_001])), "others are served");
}

#[test]
fn a_long_pause_between_attempts_ends_a_standstill() {
    let pause = |pause: u64| {
        let mut run = History::new();
        let mut at = 1_000;
        while at < 13_000 {
            run = run.fails([at, at + 1]);
            at += 1 + pause;
        }
        is_found(&run)
    };
    assert!(pause(2_000));
    assert!(!pause(2_001));
}

#[test]
fn failures_during_a_fault_are_no_standstill() {
    let with = |at| {
        let run = refuses_until(History::new(), 11_001);
        is_found(&run.inject(&fault("kill", "n2"), [at, at, at]).ready(at))
    };
    assert!(with(1_000));
    assert!(!with(1_001));
    assert!(!with(11_000));
    assert!(with(11_001));
}

#[test]
fn a_standstill_of_one_node_is_found() {
    let mut run = refuses_until(History::new(), 11_001);
    run.node = "n2";
    let run = run.sends([5_000, 5_001]);
    let one = found(&run);
    assert!(
        one.len() == 1 && one[0].starts_with("no send to n1 succeeded for 10001 ms"),
        "{one:?}"
    );
}
