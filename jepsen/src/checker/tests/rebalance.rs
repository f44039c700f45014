//! Tests of the rebalance checker: queue assignment as members join and leave.

use super::builder::{History, fault, message as m, unknown};
use crate::checker::{Kind, rebalance};
use crate::history::{Call, Change, Entry, Group, Key, Outcome, Response};

impl History {
    /// A membership change of `billing`.
    fn member(self, when: [u64; 2], member: &str, change: Change, outcome: Outcome) -> Self {
        let group = "billing".into();
        let member = member.into();
        self.op(when, Call::Member { group, member, change }, outcome)
    }

    fn joins(self, when: [u64; 2], member: &str) -> Self {
        self.member(when, member, Change::Join, done())
    }

    /// A member queries its assignment.
    fn reads(self, when: [u64; 2], member: &str, keys: &[Key]) -> Self {
        let group = "billing".into();
        let member = member.into();
        self.ok(
            when,
            Call::Assignment { group, member },
            Response::Assignment { keys: keys.to_vec() },
        )
    }

    fn check_members(&self) -> Vec<(Kind, u64)> {
        self.anomalies(rebalance::check)
    }
}

fn done() -> Outcome {
    Outcome::Ok(Response::Member {})
}

/// A group that rebalances within 1 s, and whose members time out after 3 s.
fn group() -> History {
    let mut run = History::new();
    run.plan.groups[0].pulls = true;
    run.plan.groups[0].exclusive = true;
    run.plan.limits.rebalance_ms = 1_000;
    run.plan.limits.silence_ms = 3_000;
    run
}

const UNOWNED: [(Kind, u64); 1] = [(Kind::Unowned, 1)];

/// Asserts that the second queue must be assigned from `at`, and no earlier.
fn assert_owned_from(at: u64, run: &History) {
    let queried =
        |began| run.clone().reads([began, began + 1], "a", &[0]).ready(90_000).check_members();
    assert_eq!(queried(at), UNOWNED, "at {at}");
    assert_eq!(queried(at - 1), [], "before {at}");
}

#[test]
fn every_queue_has_a_reader_soon_after_a_change() {
    let one = || group().joins([0, 10], "a");
    assert_owned_from(1_010, &one());
    let two = || one().joins([100, 110], "b");
    let gone = |change, outcome| two().member([2_000, 2_010], "b", change, outcome);
    assert_owned_from(3_010, &gone(Change::Leave, done()));
    // An indeterminate leave counts as a crash.
    assert_owned_from(6_010, &gone(Change::Leave, unknown()));
    assert_owned_from(6_010, &gone(Change::Crash, done()));
    let faulty = one().inject(&fault("kill", "n2"), [2_000, 2_000, 2_100]).ready(3_000);
    assert_owned_from(4_000, &faulty.reads([1_500, 1_501], "a", &[0, 1]));
    // An assignment query registers its member, even if the join failed.
    assert_owned_from(1_021, &group().reads([20, 21], "a", &[0]));
    // Members of other groups are ignored.
    let others = "audit".into();
    let member = "c".into();
    let call = Call::Member { group: others, member, change: Change::Join };
    assert_owned_from(1_010, &one().ok([500, 510], call, Response::Member {}));
    let query = |member: &str| Call::Assignment { group: "audit".into(), member: member.into() };
    let answer = || Response::Assignment { keys: vec![0, 1] };
    assert_owned_from(1_010, &one().ok([500, 510], query("c"), answer()));
    assert_owned_from(1_010, &one().ok([1_010, 1_010], query("a"), answer()));
}

#[test]
fn a_rejoin_cancels_the_timeout_of_a_crashed_member() {
    let queried = |began| {
        let run = group().joins([0, 10], "a").joins([0, 10], "b");
        let run = run.member([2_000, 2_010], "b", Change::Crash, done());
        let run = run.joins([2_500, 2_510], "b").reads([began, began + 1], "a", &[0]);
        run.reads([began, began + 1], "b", &[]).ready(90_000).check_members()
    };
    assert_eq!(queried(3_510), UNOWNED);
    assert_eq!(queried(3_509), []);
}

#[test]
fn a_group_without_members_needs_no_assignment() {
    let left = group().joins([0, 10], "a").member([20, 30], "a", Change::Leave, done());
    assert_eq!(left.ready(90_000).check_members(), []);
}

#[test]
fn an_assignment_counts_until_the_next_membership_change() {
    let assigned = |ended| {
        let run = group().joins([0, 10], "a").reads([4_000, ended], "a", &[0]);
        run.joins([5_000, 5_010], "b").ready(5_500).check_members()
    };
    assert_eq!(assigned(5_000), UNOWNED);
    assert_eq!(assigned(5_001), []);
    // The assignments of all members are needed.
    let two = || group().joins([0, 10], "a").joins([0, 10], "b").reads([2_000, 2_010], "a", &[0]);
    assert_eq!(two().check_members(), []);
    assert_eq!(two().check(rebalance::check).doubts.len(), 1);
    assert_eq!(two().reads([2_000, 2_010], "b", &[1]).ready(9_000).check_members(), []);
    assert_eq!(two().reads([2_000, 2_010], "b", &[]).ready(9_000).check_members(), UNOWNED);
}

#[test]
fn an_exclusive_queue_has_one_reader() {
    let shared = |exclusive| {
        let mut run = group().joins([0, 10], "a").joins([0, 10], "b");
        run.plan.groups[0].exclusive = exclusive;
        let run = run.reads([2_000, 2_010], "a", &[0, 1]).reads([2_000, 2_010], "b", &[1]);
        assert_eq!(run.check(rebalance::check).doubts.len(), 0);
        run.ready(9_000).check_members()
    };
    assert_eq!(shared(true), [(Kind::DualOwner, 1)]);
    assert_eq!(shared(false), []);
    let mut silent = group().joins([0, 10], "a");
    assert_eq!(silent.check(rebalance::check).doubts.len(), 1, "no assignment was observed");
    silent.plan.groups[0].exclusive = false;
    assert_eq!(silent.check(rebalance::check).doubts.len(), 0, "only an exclusive group needs one");
    let mut receives = group().joins([0, 10], "a").reads([2_000, 2_010], "a", &[]);
    assert_eq!(receives.clone().ready(9_000).check_members(), [(Kind::Unowned, 2)]);
    receives.plan.groups[0].pulls = false;
    assert_eq!(receives.ready(9_000).check_members(), [], "a pop group has no assignment");
}

#[test]
fn an_added_queue_gets_a_reader() {
    let extended = |outcome| {
        let extend = Call::Extend { key: 0, from: 1, to: 2 };
        group().joins([0, 10], "a").op([2_000, 2_010], extend, outcome)
    };
    assert_owned_from(3_010, &extended(Outcome::Ok(Response::Extend {})));
    let never = extended(unknown()).reads([9_000, 9_001], "a", &[0]).ready(10_000);
    assert_eq!(never.check_members(), [], "the queue may not exist");
    let before = |keys: &[Key]| {
        let run = extended(Outcome::Ok(Response::Extend {}));
        run.reads([1_500, 1_501], "a", keys).check_members()
    };
    assert_eq!(before(&[0]), []);
    assert_eq!(before(&[]), UNOWNED, "the first queue existed from the start");
    let elsewhere = Call::Extend { key: 9, from: 1, to: 2 };
    let elsewhere = group().joins([0, 10], "a").ok([500, 510], elsewhere, Response::Extend {});
    assert_owned_from(1_010, &elsewhere);
}

#[test]
fn members_together_read_each_queue_without_a_gap() {
    let read = |offsets: &[u64], of: &str| {
        let mut run = group();
        run.plan.groups.push(Group { name: "audit".into(), ..Group::default() });
        for offset in offsets {
            let call = Call::Poll { key: 0, from: None, group: Some(of.into()) };
            let entries = vec![Entry { offset: *offset, id: m(1) }];
            run = run.ok([0, 1], call, Response::Poll { entries, corrupt: vec![] });
        }
        run.check_members()
    };
    assert_eq!(read(&[1, 0, 2], "billing"), []);
    assert_eq!(read(&[0, 2, 3], "billing"), [(Kind::LostWrite, 1)]);
    assert_eq!(read(&[1], "billing"), [(Kind::LostWrite, 1)]);
    assert_eq!(read(&[1], "audit"), [], "that group does not pull");
}
