//! Tests of how findings combine into a verdict.

use super::builder::{History, message as m, refused, send};
use crate::checker::{Finding, Kind, Validity};
use crate::history::{Call, Observation, Workload};

fn finding_of(kind: Kind, times: u64) -> Finding {
    let mut finding = Finding::default();
    for nth in 0..times {
        finding.add_at(kind, [nth + 1, nth, nth], || format!("the {nth}th"));
    }
    finding
}

#[test]
fn examples_are_few_and_the_rest_is_counted() {
    let finding = finding_of(Kind::Gap, 17);
    let found = &finding.anomalies[&Kind::Gap];
    assert_eq!((found.count, found.examples.len()), (17, 16));
    assert_eq!(found.examples[0].events, [0, 1], "each event once, in order");
}

#[test]
fn invalid_takes_precedence_over_unknown() {
    let mut finding = Finding::default();
    assert_eq!(finding.validity(), Validity::Valid);
    finding.doubt("not checked");
    assert_eq!(finding.validity(), Validity::Unknown);
    finding.add_at(Kind::Gap, [], String::new);
    assert_eq!(finding.validity(), Validity::Invalid);
    let names = [Validity::Valid, Validity::Unknown, Validity::Invalid].map(|v| v.to_string());
    assert_eq!(names, ["valid", "unknown", "invalid"]);
}

#[test]
fn a_busy_machine_makes_only_timing_anomalies_unknown() {
    let mut finding = finding_of(Kind::Late, 2);
    finding.add_at(Kind::Gap, [], String::new);
    finding.discount_timing();
    assert_eq!(finding.anomalies.keys().collect::<Vec<_>>(), [&Kind::Gap]);
    assert_eq!(finding.doubts.len(), 2);
}

#[test]
fn outage_anomalies_are_ignored_if_the_cluster_may_stop() {
    for (kind, stopped, ignored) in [
        (Kind::NotReady, true, true),
        (Kind::Stranded, true, true),
        (Kind::SlowRecovery, false, true),
        (Kind::Stuck, false, true),
        (Kind::Gap, false, false),
    ] {
        let mut finding = finding_of(kind, 1);
        finding.doubt("nothing happened");
        assert_eq!(finding.is_stopped(), stopped, "{kind}");
        finding.ignore_outage();
        assert_eq!((finding.anomalies.is_empty(), finding.doubts.len()), (ignored, 0), "{kind}");
    }
}

#[test]
fn workloads_select_their_checkers() {
    let mut run = History::new().stores([0, 1], m(1), 0);
    let names = |run: &History, only: &[&str]| {
        run.verdict(only).property.into_keys().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(&run, &[]), "messages replicas");
    run.plan.workloads = vec![Workload::Meta];
    assert_eq!(names(&run, &[]), "log max-offset messages meta poll replicas");
    assert_eq!(names(&run, &["log"]), "log");
    let doubts = |only: &[&str]| {
        let doubts = run.verdict(only).coverage.doubts;
        doubts.iter().filter(|doubt| doubt.contains("applies to no")).count()
    };
    assert_eq!((doubts(&["log"]), doubts(&["txn", "log"])), (0, 1));
}

#[test]
fn a_verdict_combines_the_findings_of_all_checkers() {
    let mut run = History::new().stores([0, 1], m(1), 0).op([0, 1], send(m(2)), refused());
    run.plan.workloads = vec![Workload::Log, Workload::Rebalance];
    run.plan.groups[0].pulls = true;
    let mut run = run.polls([2, 3], Some(0), &[(1, m(2))]).observes(4, Observation::Stranded {});
    run = run.ok(
        [5, 6],
        Call::Poll { key: 0, from: None, group: Some("billing".into()) },
        crate::history::Response::Poll {
            entries: vec![crate::history::Entry { offset: 1, id: m(2) }],
            corrupt: vec![],
        },
    );
    let results = run.observes(7, Observation::DrainedKey { key: 0 }).verdict(&[]);
    assert_eq!(results.valid, Validity::Invalid);
    let kinds = results.kinds();
    // One from the log checker, one from the rebalance checker.
    assert_eq!(
        (kinds[&Kind::LostWrite], kinds[&Kind::Stranded], kinds[&Kind::AbortedRead]),
        (2, 1, 1)
    );
    assert_eq!(results.examples().count() as u64, kinds.values().sum::<u64>());
    assert!(results.findings().any(|(name, _)| name == "coverage"));
    let doubts: Vec<_> = results.doubts().collect();
    assert!(doubts.iter().any(|(name, _)| *name == "lifecycle"), "{doubts:?}");
    let text = results.to_string();
    for part in ["run: invalid", "lost-write: 2", "unknown (lifecycle): the voters were not"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}
