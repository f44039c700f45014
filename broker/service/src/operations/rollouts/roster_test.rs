//! Which filters a rollout records, as its members come and go.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::Filter;

use super::roster::{DEPARTURE_TIME, Observation, Present, Roster, SHORT_GRACE, covers};
use crate::machine::rollouts::{FilterStatus, RecordedFilter};

const FULL_GRACE: Duration = Duration::from_mins(5);

fn tags(text: &str) -> Filter {
    Filter::Tags(text.parse().unwrap())
}

struct Rollout {
    roster: Roster,
    recorded: Vec<RecordedFilter>,
    is_ordered: bool,
    now: Instant,
}

impl Rollout {
    /// Begins an ordered one with member `old` on tag `a`, and member `new` on tag `b`.
    fn begin() -> Self {
        let mut rollout = Self {
            roster: Roster::default(),
            recorded: Vec::new(),
            is_ordered: true,
            now: Instant::now(),
        };
        assert_eq!(rollout.observe("old=a new=b"), "a b");
        rollout
    }

    /// Takes members as `id=tag`. Returns the recorded tags, with departed ones in parentheses.
    fn observe(&mut self, members: &str) -> String {
        let mut present = Vec::<Present>::new();
        for (id, tag) in members.split(' ').filter_map(|member| member.split_once('=')) {
            let members = [id.to_owned()].into();
            match present.iter_mut().find(|known| known.filter == tags(tag)) {
                Some(known) => drop(known.members.insert(id.to_owned())),
                None => present.push(Present { filter: tags(tag), members }),
            }
        }

        let observation = Observation {
            is_paused: present.is_empty(),
            present,
            is_ordered: self.is_ordered,
            full_grace: FULL_GRACE,
            now: self.now,
        };
        self.recorded = self.roster.update(&self.recorded, &observation);

        let describe = |RecordedFilter { filter, status }: &RecordedFilter| match status {
            FilterStatus::Departed => format!("({filter})"),
            FilterStatus::Awaited | FilterStatus::Released => filter.to_string(),
        };
        self.recorded.iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    /// The same, after the members have stayed as they are for a while.
    fn after(&mut self, time: Duration, members: &str) -> String {
        self.observe(members);
        self.now += time;
        self.observe(members)
    }
}

#[test]
fn an_older_filter_departs_at_once_and_is_soon_retired() {
    let mut rollout = Rollout::begin();

    assert_eq!(rollout.after(DEPARTURE_TIME, "new=b"), "(a) b");
    assert_eq!(rollout.after(SHORT_GRACE, "new=b"), "");
}

#[test]
fn only_the_newest_filter_has_the_full_grace_period() {
    let mut rollout = Rollout::begin();

    assert_eq!(rollout.after(2 * SHORT_GRACE, "old=a"), "a b");
    assert_eq!(rollout.after(2 * FULL_GRACE, ""), "a b", "the whole consumer group is down");
    assert_eq!(rollout.after(FULL_GRACE, "old=a"), "");
}

#[test]
fn without_order_every_filter_has_the_full_grace_period() {
    let mut rollout = Rollout { is_ordered: false, ..Rollout::begin() };

    assert_eq!(rollout.after(2 * SHORT_GRACE, "new=b"), "a b");
    assert_eq!(rollout.after(FULL_GRACE, "new=b"), "");
}

#[test]
fn a_restart_of_the_old_version_leaves_the_new_one_its_grace_period() {
    let mut rollout = Rollout::begin();
    assert_eq!(rollout.after(DEPARTURE_TIME, "new=b"), "(a) b");
    assert_eq!(rollout.observe("new=b restarted=a"), "a b");

    assert_eq!(rollout.after(2 * SHORT_GRACE, "restarted=a"), "a b");
}

#[test]
fn a_filter_without_members_supersedes_no_other() {
    let mut rollout = Rollout::begin();
    rollout.observe("old=a new=b brief=c");

    assert_eq!(rollout.after(2 * SHORT_GRACE, "old=a"), "a b c");
}

#[test]
fn a_filter_that_a_member_returns_to_becomes_the_newest() {
    let mut rollout = Rollout::begin();

    assert_eq!(rollout.after(DEPARTURE_TIME, "old=a new=a"), "(b) a");
}

#[test]
fn a_new_leader_keeps_the_order_and_waits_for_members_that_it_has_not_seen() {
    let mut rollout = Rollout::begin();
    rollout.roster = Roster::default();
    assert_eq!(rollout.after(2 * DEPARTURE_TIME, "new=b"), "a b");
    assert_eq!(rollout.observe("new=b old=a"), "a b");

    rollout.after(DEPARTURE_TIME, "new=b");
    rollout.roster = Roster::default();
    rollout.observe("");
    assert_eq!(rollout.observe("new=b"), "(a) b");
}

#[test]
fn quick_changes_do_not_fill_the_list() {
    let mut rollout = Rollout::begin();
    rollout.observe("old=b new=b");

    let mut previous = "b".to_owned();
    for number in 1..=11 {
        let tag = format!("t{number}");
        rollout.observe(&format!("old={previous} new={tag}"));
        rollout.observe(&format!("old={tag} new={tag}"));
        previous = tag;
    }

    let recorded = rollout.after(DEPARTURE_TIME, "old=t11 new=t11");
    assert_eq!(recorded, "(t5) (t6) (t7) (t8) (t9) (t10) t11");
}

#[test]
fn only_a_filter_with_all_its_tags_covers_another() {
    let sql = Filter::Sql(Arc::new("a > 1".parse().unwrap()));

    assert!(covers(&tags("a || b"), &tags("a")));
    assert!(covers(&tags("*"), &sql));
    assert!(covers(&sql, &sql));
    assert!(!covers(&tags("a"), &tags("a || b")));
    assert!(!covers(&tags("a"), &tags("*")));
    assert!(!covers(&sql, &tags("a")));
}
