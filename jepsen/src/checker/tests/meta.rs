//! Tests of the metadata checker: settings, listings and routes.

use super::builder::{History, fault, refused, unknown};
use crate::checker::{Kind, meta};
use crate::history::{Call, Outcome, Response};

impl History {
    fn adds(self, when: [u64; 2], outcome: Outcome) -> Self {
        self.op(when, Call::Add { set: "topics".into(), element: 1 }, outcome)
    }

    fn removes(self, when: [u64; 2], outcome: Outcome) -> Self {
        self.op(when, Call::Remove { set: "topics".into(), element: 1 }, outcome)
    }

    fn lists(self, when: [u64; 2], elements: &[u64]) -> Self {
        let answer = Response::List { elements: elements.to_vec() };
        self.ok(when, Call::List { set: "topics".into() }, answer)
    }

    fn writes(self, when: [u64; 2], value: u64, outcome: Outcome) -> Self {
        self.op(when, Call::Write { register: "quota".into(), value }, outcome)
    }

    fn cas(self, when: [u64; 2], [expected, value]: [u64; 2], outcome: Outcome) -> Self {
        self.op(when, Call::Cas { register: "quota".into(), expected, value }, outcome)
    }

    fn finds(self, when: [u64; 2], value: u64) -> Self {
        self.ok(
            when,
            Call::Read { register: "quota".into() },
            Response::Read { value: Some(value) },
        )
    }

    /// A route query that returns this leader.
    fn routes(self, when: [u64; 2], leader: &str) -> Self {
        let leader = Some(leader.into());
        self.ok(when, Call::Route { topic: "orders".into() }, Response::Route { leader })
    }

    fn check_meta(&self) -> Vec<(Kind, u64)> {
        self.anomalies(meta::check)
    }
}

fn added() -> Outcome {
    Outcome::Ok(Response::Add {})
}

fn removed() -> Outcome {
    Outcome::Ok(Response::Remove {})
}

#[test]
fn an_added_element_is_listed() {
    let listed = |began| History::new().adds([0, 10], added()).lists([began, 99], &[]).check_meta();
    assert_eq!(listed(10), []);
    assert_eq!(listed(11), [(Kind::SetStale, 1)]);
    let while_removed = |ended, outcome| {
        let run = History::new().adds([0, 10], added()).removes([50, 60], outcome);
        run.lists([11, ended], &[]).check_meta()
    };
    assert_eq!(while_removed(49, removed()), [(Kind::SetStale, 1)]);
    assert_eq!(while_removed(50, removed()), []);
    assert_eq!(while_removed(50, unknown()), []);
    assert_eq!(while_removed(50, refused()), [(Kind::SetStale, 1)]);
    // A listed element is present too, from the earliest completion of such a listing.
    let shown = History::new().adds([0, 10], unknown()).lists([5, 30], &[1]).lists([6, 20], &[1]);
    assert_eq!(shown.clone().lists([20, 40], &[]).check_meta(), []);
    assert_eq!(shown.clone().lists([21, 40], &[]).check_meta(), [(Kind::SetStale, 1)]);
    assert_eq!(shown.check(meta::check).counts["listings"], 2);
}

#[test]
fn a_listed_element_was_added_and_not_removed() {
    let shown = |outcome, ended| {
        History::new().adds([20, 30], outcome).lists([10, ended], &[1]).check_meta()
    };
    assert_eq!(shown(added(), 20), []);
    assert_eq!(shown(unknown(), 20), []);
    assert_eq!(shown(added(), 19), [(Kind::SetPhantom, 1)]);
    assert_eq!(shown(refused(), 50), [(Kind::AbortedRead, 1)]);
    assert_eq!(History::new().lists([0, 1], &[1]).check_meta(), [(Kind::SetPhantom, 1)]);
    let gone = |began, outcome| {
        let run = History::new().adds([0, 10], added()).removes([20, 30], outcome);
        run.lists([began, 99], &[1]).check_meta()
    };
    assert_eq!(gone(30, removed()), []);
    assert_eq!(gone(31, removed()), [(Kind::SetResurrected, 1)]);
    assert_eq!(gone(31, unknown()), []);
}

#[test]
fn a_setting_is_a_register() {
    let wrong = [(Kind::NonLinearizable, 1)];
    let done = || Outcome::Ok(Response::Write {});
    let exchanged = |done| Outcome::Ok(Response::Cas { done });
    let one = || History::new().writes([0, 10], 1, done());
    assert_eq!(one().finds([20, 30], 1).check_meta(), []);
    assert_eq!(one().finds([20, 30], 2).check_meta(), wrong);
    assert_eq!(one().writes([11, 12], 2, refused()).finds([20, 30], 2).check_meta(), wrong);
    assert_eq!(one().writes([11, 12], 2, unknown()).finds([20, 30], 2).check_meta(), []);
    let two = |outcome| one().cas([11, 12], [1, 2], outcome);
    assert_eq!(two(exchanged(true)).finds([20, 30], 2).check_meta(), []);
    assert_eq!(two(exchanged(true)).finds([20, 30], 1).check_meta(), wrong);
    assert_eq!(two(unknown()).finds([20, 30], 1).check_meta(), []);
    assert_eq!(two(unknown()).finds([20, 30], 2).check_meta(), []);
    assert_eq!(two(exchanged(false)).check_meta(), wrong, "the register had the expected value");
    let mut many = one();
    for nth in 0..256 {
        many = many.finds([20 + nth, 30 + nth], 1);
    }
    let finding = many.check(meta::check);
    assert_eq!((finding.doubts.len(), finding.counts["register operations"]), (1, 257));
}

#[test]
fn only_the_shortest_invalid_prefix_is_reported() {
    let done = || Outcome::Ok(Response::Write {});
    let mut run = History::new().writes([0, 10], 1, done()).finds([20, 30], 2);
    for nth in 0..20 {
        run = run.finds([100 + nth, 200], 1);
    }
    let finding = run.check(meta::check);
    assert_eq!(finding.anomalies[&Kind::NonLinearizable].examples[0].events, [0, 1, 2, 3]);
}

#[test]
fn a_route_names_a_long_standing_leader() {
    let named = |run: &History, when, leader| run.clone().routes(when, leader).check_meta();
    let stale = [(Kind::StaleRoute, 1)];
    let run = History::new().leads(0, "n1", 1).leads(5_000, "n2", 2).leads(8_000, "n2", 2);
    assert_eq!(named(&run, [14_999, 15_001], "n1"), []);
    assert_eq!(named(&run, [15_000, 15_001], "n1"), stale);
    assert_eq!(named(&run, [15_000, 15_001], "n2"), []);
    assert_eq!(named(&History::new(), [15_000, 15_001], "n1"), [], "no leader was observed");
    let changes = run.leads(20_000, "n3", 3);
    assert_eq!(named(&changes, [17_000, 18_000], "n3"), stale);
    assert_eq!(named(&changes, [17_000, 18_001], "n3"), [], "it may lead before it is observed");
    let again = changes.leads(40_000, "n3", 3);
    assert_eq!(named(&again, [39_000, 40_000], "n1"), stale, "that is the same leader");
    let faulty = again.inject(&fault("kill", "n1"), [50_000, 50_000, 51_000]).ready(52_000);
    assert_eq!(named(&faulty, [50_500, 50_501], "n1"), []);
    assert_eq!(named(&faulty, [61_999, 62_001], "n1"), []);
    assert_eq!(named(&faulty, [62_000, 62_001], "n1"), stale);
    let finding = faulty.routes([61_000, 61_001], "n3").routes([63_000, 63_001], "n3");
    let counts = finding.check(meta::check).counts;
    assert_eq!((counts["routes"], counts["routes that had to be right"]), (2, 1));
}
