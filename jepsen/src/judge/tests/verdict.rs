//! Tests of how findings combine into a verdict.

use super::story::{Story, message as m, refused, send};
use crate::history::{Call, Observation, Workload};
use crate::judge::{Finding, Kind, Validity};

fn told(kind: Kind, times: u64) -> Finding {
    let mut finding = Finding::default();
    for nth in 0..times {
        finding.add_at(kind, [nth + 1, nth, nth], || format!("the {nth}th"));
    }
    finding
}

#[test]
fn examples_are_few_and_the_rest_is_counted() {
    let finding = told(Kind::Gap, 17);
    let found = &finding.anomalies[&Kind::Gap];
    assert_eq!((found.count, found.examples.len()), (17, 16));
    assert_eq!(found.examples[0].events, [0, 1], "each event once, in order");
}

#[test]
fn an_anomaly_weighs_more_than_a_doubt() {
    let mut finding = Finding::default();
    assert_eq!(finding.validity(), Validity::Valid);
    finding.doubt("nobody looked");
    assert_eq!(finding.validity(), Validity::Unknown);
    finding.add_at(Kind::Gap, [], String::new);
    assert_eq!(finding.validity(), Validity::Invalid);
    let names = [Validity::Valid, Validity::Unknown, Validity::Invalid].map(|v| v.to_string());
    assert_eq!(names, ["valid", "unknown", "invalid"]);
}

#[test]
fn a_busy_machine_turns_times_into_doubts_and_nothing_else() {
    let mut finding = told(Kind::Late, 2);
    finding.add_at(Kind::Gap, [], String::new);
    finding.doubt_times();
    assert_eq!(finding.anomalies.keys().collect::<Vec<_>>(), [&Kind::Gap]);
    assert_eq!(finding.doubts.len(), 2);
}

#[test]
fn a_cluster_that_may_stop_is_forgiven_that_it_did() {
    for (kind, stopped, forgiven) in [
        (Kind::NotReady, true, true),
        (Kind::Stranded, true, true),
        (Kind::SlowRecovery, false, true),
        (Kind::Stuck, false, true),
        (Kind::Gap, false, false),
    ] {
        let mut finding = told(kind, 1);
        finding.doubt("nothing happened");
        assert_eq!(finding.is_stopped(), stopped, "{kind}");
        finding.forgive_stops();
        assert_eq!((finding.anomalies.is_empty(), finding.doubts.len()), (forgiven, 0), "{kind}");
    }
}

#[test]
fn the_workloads_call_for_their_checkers() {
    let mut story = Story::new().stores([0, 1], m(1), 0);
    let names = |story: &Story, only: &[&str]| {
        story.judged(only).property.into_keys().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(names(&story, &[]), "messages replicas");
    story.plan.workloads = vec![Workload::Meta];
    assert_eq!(names(&story, &[]), "log max-offset messages meta poll replicas");
    assert_eq!(names(&story, &["log"]), "log");
    let doubts = |only: &[&str]| {
        let doubts = story.judged(only).coverage.doubts;
        doubts.iter().filter(|doubt| doubt.contains("judges none")).count()
    };
    assert_eq!((doubts(&["log"]), doubts(&["txn", "log"])), (0, 1));
}

#[test]
fn a_judgement_gathers_what_all_checkers_found() {
    let mut story = Story::new().stores([0, 1], m(1), 0).asks([0, 1], send(m(2)), refused());
    story.plan.workloads = vec![Workload::Log, Workload::Rebalance];
    story.plan.groups[0].pulls = true;
    let mut story = story.polls([2, 3], Some(0), &[(1, m(2))]).sees(4, Observation::Stranded {});
    story = story.told(
        [5, 6],
        Call::Poll { key: 0, from: None, group: Some("billing".into()) },
        crate::history::Answer::Poll {
            entries: vec![crate::history::Entry { offset: 1, id: m(2) }],
            corrupt: vec![],
        },
    );
    let judgement = story.sees(7, Observation::DrainedKey { key: 0 }).judged(&[]);
    assert_eq!(judgement.valid, Validity::Invalid);
    let kinds = judgement.kinds();
    // One from the log, one from the members.
    assert_eq!(
        (kinds[&Kind::LostWrite], kinds[&Kind::Stranded], kinds[&Kind::AbortedRead]),
        (2, 1, 1)
    );
    assert_eq!(judgement.examples().count() as u64, kinds.values().sum::<u64>());
    assert!(judgement.findings().any(|(name, _)| name == "coverage"));
    let doubts: Vec<_> = judgement.doubts().collect();
    assert!(doubts.iter().any(|(name, _)| *name == "lifecycle"), "{doubts:?}");
    let text = judgement.to_string();
    for part in ["story: invalid", "lost-write: 2", "unknown (lifecycle): nobody told who votes"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}
