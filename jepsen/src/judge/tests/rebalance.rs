//! Tests of the rebalance checker: queue assignment as members join and leave.

use super::story::{Story, fault, message as m, unknown};
use crate::history::{Answer, Call, Change, Entry, Group, Key, Outcome};
use crate::judge::{Kind, rebalance};

impl Story {
    /// A member of `billing` comes or goes.
    fn member(self, when: [u64; 2], member: &str, change: Change, outcome: Outcome) -> Self {
        let (group, member) = ("billing".into(), member.into());
        self.asks(when, Call::Member { group, member, change }, outcome)
    }

    fn joins(self, when: [u64; 2], member: &str) -> Self {
        self.member(when, member, Change::Join, done())
    }

    /// A member asks what it has to read.
    fn reads(self, when: [u64; 2], member: &str, keys: &[Key]) -> Self {
        let (group, member) = ("billing".into(), member.into());
        self.told(
            when,
            Call::Assignment { group, member },
            Answer::Assignment { keys: keys.to_vec() },
        )
    }

    fn shows_of_members(&self) -> Vec<(Kind, u64)> {
        self.shows(rebalance::check)
    }
}

fn done() -> Outcome {
    Outcome::Ok(Answer::Member {})
}

/// Queues are given away a second after a change; who says nothing for three seconds is gone.
fn group() -> Story {
    let mut story = Story::new();
    (story.plan.groups[0].pulls, story.plan.groups[0].exclusive) = (true, true);
    (story.plan.limits.rebalance_ms, story.plan.limits.silence_ms) = (1_000, 3_000);
    story
}

const UNOWNED: [(Kind, u64); 1] = [(Kind::Unowned, 1)];

/// Somebody has to have the second queue from this time on, and not before.
fn assert_owned_from(at: u64, story: &Story) {
    let asked =
        |began| story.clone().reads([began, began + 1], "a", &[0]).ready(90_000).shows_of_members();
    assert_eq!(asked(at), UNOWNED, "at {at}");
    assert_eq!(asked(at - 1), [], "before {at}");
}

#[test]
fn every_queue_has_a_reader_soon_after_a_change() {
    let one = || group().joins([0, 10], "a");
    assert_owned_from(1_010, &one());
    let two = || one().joins([100, 110], "b");
    let gone = |change, outcome| two().member([2_000, 2_010], "b", change, outcome);
    assert_owned_from(3_010, &gone(Change::Leave, done()));
    // A good-bye that nobody heard is none.
    assert_owned_from(6_010, &gone(Change::Leave, unknown()));
    assert_owned_from(6_010, &gone(Change::Crash, done()));
    let broken = one().breaks(&fault("kill", "n2"), [2_000, 2_000, 2_100]).ready(3_000);
    assert_owned_from(4_000, &broken.reads([1_500, 1_501], "a", &[0, 1]));
    // Whoever asks is a member, even if its joining failed.
    assert_owned_from(1_021, &group().reads([20, 21], "a", &[0]));
    // Another group's members are none of this one.
    let (others, member) = ("audit".into(), "c".into());
    let call = Call::Member { group: others, member, change: Change::Join };
    assert_owned_from(1_010, &one().told([500, 510], call, Answer::Member {}));
    let asks = |member: &str| Call::Assignment { group: "audit".into(), member: member.into() };
    let answer = || Answer::Assignment { keys: vec![0, 1] };
    assert_owned_from(1_010, &one().told([500, 510], asks("c"), answer()));
    assert_owned_from(1_010, &one().told([1_010, 1_010], asks("a"), answer()));
}

#[test]
fn who_comes_back_is_not_missed() {
    let asked = |began| {
        let story = group().joins([0, 10], "a").joins([0, 10], "b");
        let story = story.member([2_000, 2_010], "b", Change::Crash, done());
        let story = story.joins([2_500, 2_510], "b").reads([began, began + 1], "a", &[0]);
        story.reads([began, began + 1], "b", &[]).ready(90_000).shows_of_members()
    };
    assert_eq!(asked(3_510), UNOWNED);
    assert_eq!(asked(3_509), []);
}

#[test]
fn who_has_no_members_reads_nothing() {
    let left = group().joins([0, 10], "a").member([20, 30], "a", Change::Leave, done());
    assert_eq!(left.ready(90_000).shows_of_members(), []);
}

#[test]
fn what_a_member_was_told_holds_until_the_next_change() {
    let told = |ended| {
        let story = group().joins([0, 10], "a").reads([4_000, ended], "a", &[0]);
        story.joins([5_000, 5_010], "b").ready(5_500).shows_of_members()
    };
    assert_eq!(told(5_000), UNOWNED);
    assert_eq!(told(5_001), []);
    // Only what all of them say tells who has what.
    let two = || group().joins([0, 10], "a").joins([0, 10], "b").reads([2_000, 2_010], "a", &[0]);
    assert_eq!(two().shows_of_members(), []);
    assert_eq!(two().told_to(rebalance::check).doubts.len(), 1);
    assert_eq!(two().reads([2_000, 2_010], "b", &[1]).ready(9_000).shows_of_members(), []);
    assert_eq!(two().reads([2_000, 2_010], "b", &[]).ready(9_000).shows_of_members(), UNOWNED);
}

#[test]
fn an_exclusive_queue_has_one_reader() {
    let shared = |exclusive| {
        let mut story = group().joins([0, 10], "a").joins([0, 10], "b");
        story.plan.groups[0].exclusive = exclusive;
        let story = story.reads([2_000, 2_010], "a", &[0, 1]).reads([2_000, 2_010], "b", &[1]);
        assert_eq!(story.told_to(rebalance::check).doubts.len(), 0);
        story.ready(9_000).shows_of_members()
    };
    assert_eq!(shared(true), [(Kind::DualOwner, 1)]);
    assert_eq!(shared(false), []);
    let mut silent = group().joins([0, 10], "a");
    assert_eq!(silent.told_to(rebalance::check).doubts.len(), 1, "nobody said who has what");
    silent.plan.groups[0].exclusive = false;
    assert_eq!(silent.told_to(rebalance::check).doubts.len(), 0, "it need not be known");
    let mut receives = group().joins([0, 10], "a").reads([2_000, 2_010], "a", &[]);
    assert_eq!(receives.clone().ready(9_000).shows_of_members(), [(Kind::Unowned, 2)]);
    receives.plan.groups[0].pulls = false;
    assert_eq!(receives.ready(9_000).shows_of_members(), [], "it does not share queues out");
}

#[test]
fn a_queue_that_came_later_has_a_reader_from_then_on() {
    let extended = |outcome| {
        let extend = Call::Extend { key: 0, from: 1, to: 2 };
        group().joins([0, 10], "a").asks([2_000, 2_010], extend, outcome)
    };
    assert_owned_from(3_010, &extended(Outcome::Ok(Answer::Extend {})));
    let never = extended(unknown()).reads([9_000, 9_001], "a", &[0]).ready(10_000);
    assert_eq!(never.shows_of_members(), [], "it may not be there");
    let before = |keys: &[Key]| {
        let story = extended(Outcome::Ok(Answer::Extend {}));
        story.reads([1_500, 1_501], "a", keys).shows_of_members()
    };
    assert_eq!(before(&[0]), []);
    assert_eq!(before(&[]), UNOWNED, "the first one was there all along");
    let elsewhere = Call::Extend { key: 9, from: 1, to: 2 };
    let elsewhere = group().joins([0, 10], "a").told([500, 510], elsewhere, Answer::Extend {});
    assert_owned_from(1_010, &elsewhere);
}

#[test]
fn together_they_read_the_log_without_a_hole() {
    let read = |offsets: &[u64], of: &str| {
        let mut story = group();
        story.plan.groups.push(Group { name: "audit".into(), ..Group::default() });
        for offset in offsets {
            let call = Call::Poll { key: 0, from: None, group: Some(of.into()) };
            let entries = vec![Entry { offset: *offset, id: m(1) }];
            story = story.told([0, 1], call, Answer::Poll { entries, corrupt: vec![] });
        }
        story.shows_of_members()
    };
    assert_eq!(read(&[1, 0, 2], "billing"), []);
    assert_eq!(read(&[0, 2, 3], "billing"), [(Kind::LostWrite, 1)]);
    assert_eq!(read(&[1], "billing"), [(Kind::LostWrite, 1)]);
    assert_eq!(read(&[1], "audit"), [], "that group does not pull");
}
