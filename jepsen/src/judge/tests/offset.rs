//! Tests of the consumer offset checker.

use super::story::{Story, refused, unknown};
use crate::history::{Answer, Call, Group, Outcome};
use crate::judge::{Kind, offset};

impl Story {
    fn commits(self, when: [u64; 2], offset: u64, outcome: Outcome) -> Self {
        self.asks(when, Call::Commit { group: "billing".into(), key: 0, offset }, outcome)
    }

    fn committed(self, when: [u64; 2], offset: u64) -> Self {
        self.commits(when, offset, Outcome::Ok(Answer::Commit {}))
    }

    fn queries(self, when: [u64; 2], offset: Option<u64>) -> Self {
        self.told(when, Call::Query { group: "billing".into(), key: 0 }, Answer::Query { offset })
    }

    fn resumes(self, when: [u64; 2], offset: u64) -> Self {
        self.told(when, Call::Resume { group: "billing".into(), key: 0 }, Answer::Resume { offset })
    }

    fn shows_of_offset(&self) -> Vec<(Kind, u64)> {
        self.shows(offset::check)
    }
}

#[test]
fn an_offset_is_what_was_committed_last() {
    let five = || Story::new().committed([1, 10], 5);
    let wrong = [(Kind::NonLinearizable, 1)];
    assert_eq!(five().queries([20, 30], Some(5)).shows_of_offset(), []);
    assert_eq!(five().queries([20, 30], None).shows_of_offset(), wrong);
    assert_eq!(five().queries([5, 30], None).shows_of_offset(), []);
    let six = five().committed([20, 30], 6);
    assert_eq!(six.queries([40, 50], Some(5)).shows_of_offset(), wrong);
    let read = |outcome| five().commits([20, 30], 6, outcome).queries([40, 50], Some(6));
    assert_eq!(read(unknown()).shows_of_offset(), []);
    assert_eq!(read(refused()).shows_of_offset(), [(Kind::AbortedRead, 1)]);
    assert_eq!(five().queries([40, 50], Some(7)).shows_of_offset(), [(Kind::PhantomValue, 1)]);
}

#[test]
fn a_consumer_goes_on_where_its_group_committed() {
    let five = || Story::new().committed([1, 10], 5);
    assert_eq!(five().resumes([20, 30], 5).shows_of_offset(), []);
    assert_eq!(five().resumes([20, 30], 0).shows_of_offset(), [(Kind::Regress, 1)]);
    assert_eq!(Story::new().resumes([20, 30], 0).shows_of_offset(), []);
}

#[test]
fn where_queues_change_hands_a_late_commit_changes_nothing() {
    let late = |exclusive| {
        let mut story = Story::new().committed([1, 10], 5).committed([20, 30], 3);
        // That of another group says nothing of this one.
        let audit = Group { name: "audit".into(), exclusive: true, ..Group::default() };
        story.plan.groups.push(audit);
        story.plan.groups[0].exclusive = exclusive;
        story.queries([40, 50], Some(5))
    };
    assert_eq!(late(true).shows_of_offset(), []);
    assert_eq!(late(false).shows_of_offset(), [(Kind::NonLinearizable, 1)]);
    assert_eq!(late(true).committed([60, 70], 5).told_to(offset::check).doubts.len(), 0);
    let twice = late(false).committed([60, 70], 5).told_to(offset::check);
    assert_eq!((twice.anomalies.len(), twice.doubts.len()), (0, 1), "whose value is that?");
    assert_eq!((twice.counts["commits"], twice.counts["queries"]), (3, 1));
}
