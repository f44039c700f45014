//! Tests of the lifecycle checker: recovery of the entire cluster.

use super::story::{Story, fault};
use crate::history::Observation;
use crate::judge::{Finding, Kind, lifecycle, replicas};

fn members(voters: &[&str]) -> Observation {
    Observation::Members { voters: voters.iter().map(|&node| node.into()).collect() }
}

fn digest(node: &str, applied: u64) -> Observation {
    Observation::Digest { node: node.into(), applied, digest: "d1".into() }
}

/// A fault that ends at 1,000, after which all tell what has to be told.
fn whole() -> Story {
    let mut story = Story::new().breaks(&fault("kill", "n2"), [500, 500, 1_000]);
    story = story.sees(1_000, members(&["n1", "n2", "n3"]));
    for node in ["n1", "n2", "n3"] {
        story = story.sees(1_000, digest(node, 7));
    }
    story
}

fn judged(story: &Story) -> Finding {
    story.told_to(lifecycle::check)
}

#[test]
fn it_is_ready_soon_after_the_last_fault() {
    let ready = |at| judged(&whole().ready(900).ready(at));
    assert_eq!(ready(1_000).counts["ms to ready"], 0);
    let last = ready(21_000);
    assert_eq!(
        (last.anomalies.len(), last.doubts.len(), last.counts["ms to ready"]),
        (0, 0, 20_000)
    );
    let late = &ready(21_001).anomalies[&Kind::NotReady].examples[0].what;
    assert!(late.contains("ready 20001 ms after"), "{late}");
    let never = |end| judged(&whole().sees(end, digest("n1", 7)));
    let open = never(21_000);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "it may have come yet");
    assert!(never(21_001).anomalies.contains_key(&Kind::NotReady));
}

#[test]
fn all_members_vote_and_nobody_else() {
    let told =
        |voters: &[&str]| whole().ready(1_100).sees(1_200, members(voters)).shows(lifecycle::check);
    assert_eq!(told(&["n3", "n2", "n1"]), []);
    assert_eq!(told(&["n1", "n2"]), [(Kind::MembersMissing, 1)]);
    assert_eq!(told(&["n1", "n2", "n3", "n4"]), [(Kind::Stranger, 1)]);
    let before = Story::new().breaks(&fault("kill", "n2"), [500, 500, 1_000]).ready(1_100);
    let before = before.sees(999, members(&["n1"]));
    assert!(judged(&before).doubts.iter().any(|doubt| doubt.starts_with("nobody told who votes")));
}

#[test]
fn all_replicas_tell_the_state_of_the_same_entry() {
    let doubts = |story: Story| judged(&story.ready(1_100)).doubts;
    assert_eq!(doubts(whole()), Vec::<String>::new());
    let behind = doubts(whole().sees(1_200, digest("n2", 6)));
    assert!(behind.len() == 1 && behind[0].starts_with("replicas had applied"), "{behind:?}");
    let mut silent = Story::new().breaks(&fault("kill", "n2"), [500, 500, 1_000]);
    silent = silent.sees(1_000, members(&["n1", "n2", "n3"])).sees(999, digest("n3", 7));
    let silent = doubts(silent.sees(1_000, digest("n1", 7)).sees(1_000, digest("n2", 7)));
    assert!(silent.len() == 1 && silent[0].starts_with("[\"n3\"] did not tell"), "{silent:?}");
}

#[test]
fn replicas_that_applied_the_same_have_the_same_state() {
    let another = |applied, digest: &str| {
        let digest = Observation::Digest { node: "n2".into(), applied, digest: digest.into() };
        whole().sees(1_200, digest).shows(replicas::check)
    };
    assert_eq!(another(7, "d1"), []);
    assert_eq!(another(8, "d2"), []);
    assert_eq!(another(7, "d2"), [(Kind::Divergence, 1)]);
}

#[test]
fn nothing_ends_by_itself() {
    let exit = |expected| Observation::Exit { node: "n2".into(), expected, status: "9".into() };
    let seen = |what| whole().ready(1_100).sees(1_200, what).shows(lifecycle::check);
    assert_eq!(seen(exit(true)), []);
    assert_eq!(seen(exit(false)), [(Kind::UnexpectedExit, 1)]);
    assert_eq!(seen(Observation::Stranded {}), [(Kind::Stranded, 1)]);
    let unnoticed = Observation::Unnoticed { node: "n2".into(), what: "a failed sync".into() };
    assert_eq!(seen(unnoticed), [(Kind::Unnoticed, 1)]);
    let panic = Observation::Panic { node: "n2".into(), line: "broken".into() };
    assert_eq!(seen(panic), [(Kind::Panic, 1)]);
}
