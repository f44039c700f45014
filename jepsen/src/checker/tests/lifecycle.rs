//! Tests of the lifecycle checker: recovery of the entire cluster.

use super::builder::{History, fault};
use crate::checker::{Finding, Kind, lifecycle, replicas};
use crate::history::Observation;

fn members(voters: &[&str]) -> Observation {
    Observation::Members { voters: voters.iter().map(|&node| node.into()).collect() }
}

fn digest(node: &str, applied: u64) -> Observation {
    Observation::Digest { node: node.into(), applied, digest: "d1".into() }
}

/// A fault that heals at 1,000, followed by all final observations.
fn recovered() -> History {
    let mut run = History::new().inject(&fault("kill", "n2"), [500, 500, 1_000]);
    run = run.observes(1_000, members(&["n1", "n2", "n3"]));
    for node in ["n1", "n2", "n3"] {
        run = run.observes(1_000, digest(node, 7));
    }
    run
}

fn finding_of(run: &History) -> Finding {
    run.check(lifecycle::check)
}

#[test]
fn the_cluster_is_ready_soon_after_the_last_heal() {
    let ready = |at| finding_of(&recovered().ready(900).ready(at));
    assert_eq!(ready(1_000).counts["ms to ready"], 0);
    let last = ready(21_000);
    assert_eq!(
        (last.anomalies.len(), last.doubts.len(), last.counts["ms to ready"]),
        (0, 0, 20_000)
    );
    let late = &ready(21_001).anomalies[&Kind::NotReady].examples[0].what;
    assert!(late.contains("ready 20001 ms after"), "{late}");
    let never = |end| finding_of(&recovered().observes(end, digest("n1", 7)));
    let open = never(21_000);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "the limit has not passed yet");
    assert!(never(21_001).anomalies.contains_key(&Kind::NotReady));
}

#[test]
fn the_final_voters_are_exactly_the_planned_nodes() {
    let with_voters = |voters: &[&str]| {
        recovered().ready(1_100).observes(1_200, members(voters)).anomalies(lifecycle::check)
    };
    assert_eq!(with_voters(&["n3", "n2", "n1"]), []);
    assert_eq!(with_voters(&["n1", "n2"]), [(Kind::MembersMissing, 1)]);
    assert_eq!(with_voters(&["n1", "n2", "n3", "n4"]), [(Kind::Stranger, 1)]);
    let before = History::new().inject(&fault("kill", "n2"), [500, 500, 1_000]).ready(1_100);
    let before = before.observes(999, members(&["n1"]));
    assert!(
        finding_of(&before).doubts.iter().any(|doubt| doubt.starts_with("the voters were not"))
    );
}

#[test]
fn all_replicas_report_a_digest_at_the_same_index() {
    let doubts = |run: History| finding_of(&run.ready(1_100)).doubts;
    assert_eq!(doubts(recovered()), Vec::<String>::new());
    let behind = doubts(recovered().observes(1_200, digest("n2", 6)));
    assert!(behind.len() == 1 && behind[0].starts_with("replicas had applied"), "{behind:?}");
    let mut silent = History::new().inject(&fault("kill", "n2"), [500, 500, 1_000]);
    silent = silent.observes(1_000, members(&["n1", "n2", "n3"])).observes(999, digest("n3", 7));
    let silent = doubts(silent.observes(1_000, digest("n1", 7)).observes(1_000, digest("n2", 7)));
    assert!(silent.len() == 1 && silent[0].starts_with("[\"n3\"] reported no"), "{silent:?}");
}

#[test]
fn replicas_at_the_same_index_have_the_same_digest() {
    let another = |applied, digest: &str| {
        let digest = Observation::Digest { node: "n2".into(), applied, digest: digest.into() };
        recovered().observes(1_200, digest).anomalies(replicas::check)
    };
    assert_eq!(another(7, "d1"), []);
    assert_eq!(another(8, "d2"), []);
    assert_eq!(another(7, "d2"), [(Kind::Divergence, 1)]);
}

#[test]
fn exits_panics_and_undetected_disk_faults_are_anomalies() {
    let exit = |expected| Observation::Exit { node: "n2".into(), expected, status: "9".into() };
    let seen = |what| recovered().ready(1_100).observes(1_200, what).anomalies(lifecycle::check);
    assert_eq!(seen(exit(true)), []);
    assert_eq!(seen(exit(false)), [(Kind::UnexpectedExit, 1)]);
    assert_eq!(seen(Observation::Stranded {}), [(Kind::Stranded, 1)]);
    let unnoticed = Observation::Unnoticed { node: "n2".into(), what: "a failed sync".into() };
    assert_eq!(seen(unnoticed), [(Kind::Unnoticed, 1)]);
    let panic = Observation::Panic { node: "n2".into(), line: "broken".into() };
    assert_eq!(seen(panic), [(Kind::Panic, 1)]);
}
