//! Tests of the consumer offset checker.

use super::builder::{History, refused, unknown};
use crate::checker::{Kind, offset};
use crate::history::{Call, Group, Outcome, Response};

impl History {
    fn commits(self, when: [u64; 2], offset: u64, outcome: Outcome) -> Self {
        self.op(when, Call::Commit { group: "billing".into(), key: 0, offset }, outcome)
    }

    fn committed(self, when: [u64; 2], offset: u64) -> Self {
        self.commits(when, offset, Outcome::Ok(Response::Commit {}))
    }

    fn queries(self, when: [u64; 2], offset: Option<u64>) -> Self {
        self.ok(when, Call::Query { group: "billing".into(), key: 0 }, Response::Query { offset })
    }

    fn resumes(self, when: [u64; 2], offset: u64) -> Self {
        self.ok(when, Call::Resume { group: "billing".into(), key: 0 }, Response::Resume { offset })
    }

    fn check_offset(&self) -> Vec<(Kind, u64)> {
        self.anomalies(offset::check)
    }
}

#[test]
fn a_query_returns_the_last_commit() {
    let five = || History::new().committed([1, 10], 5);
    let wrong = [(Kind::NonLinearizable, 1)];
    assert_eq!(five().queries([20, 30], Some(5)).check_offset(), []);
    assert_eq!(five().queries([20, 30], None).check_offset(), wrong);
    assert_eq!(five().queries([5, 30], None).check_offset(), []);
    let six = five().committed([20, 30], 6);
    assert_eq!(six.queries([40, 50], Some(5)).check_offset(), wrong);
    let read = |outcome| five().commits([20, 30], 6, outcome).queries([40, 50], Some(6));
    assert_eq!(read(unknown()).check_offset(), []);
    assert_eq!(read(refused()).check_offset(), [(Kind::AbortedRead, 1)]);
    assert_eq!(five().queries([40, 50], Some(7)).check_offset(), [(Kind::PhantomValue, 1)]);
}

#[test]
fn a_consumer_resumes_at_the_committed_offset() {
    let five = || History::new().committed([1, 10], 5);
    assert_eq!(five().resumes([20, 30], 5).check_offset(), []);
    assert_eq!(five().resumes([20, 30], 0).check_offset(), [(Kind::Regress, 1)]);
    assert_eq!(History::new().resumes([20, 30], 0).check_offset(), []);
}

#[test]
fn a_late_commit_has_no_effect_in_an_exclusive_group() {
    let late = |exclusive| {
        let mut run = History::new().committed([1, 10], 5).committed([20, 30], 3);
        // Another group's exclusivity is irrelevant.
        let audit = Group { name: "audit".into(), exclusive: true, ..Group::default() };
        run.plan.groups.push(audit);
        run.plan.groups[0].exclusive = exclusive;
        run.queries([40, 50], Some(5))
    };
    assert_eq!(late(true).check_offset(), []);
    assert_eq!(late(false).check_offset(), [(Kind::NonLinearizable, 1)]);
    assert_eq!(late(true).committed([60, 70], 5).check(offset::check).doubts.len(), 0);
    let twice = late(false).committed([60, 70], 5).check(offset::check);
    assert_eq!((twice.anomalies.len(), twice.doubts.len()), (0, 1), "the write is ambiguous");
    assert_eq!((twice.counts["commits"], twice.counts["queries"]), (3, 1));
}
