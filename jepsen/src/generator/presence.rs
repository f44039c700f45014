//! Schedules when a consumer group member joins, leaves and stalls.

use rand::RngExt;
use rand::rngs::StdRng;

use super::MS;
use crate::history::{Call, Change};

/// The duration of an active period.
const ACTIVE: std::ops::Range<u64> = 0..2_000 * MS;

/// The absence after leaving, often longer than the others may take to acquire its queues.
const AWAY: std::ops::Range<u64> = 0..12_000 * MS;

/// The duration of a stall, in which its queues may be reassigned without its knowledge. It is
/// shorter than [`crate::history::Limits::rebalance_ms`], because a new leader may not know the
/// member.
const STALL: std::ops::Range<u64> = 500 * MS..4_500 * MS;

/// The share of active periods that end in a stall. The others end with leaving.
const STALL_SHARE: f64 = 0.25;

/// A member's lifecycle. Times are in ns since the start.
#[derive(Debug)]
pub struct Presence {
    pub group: String,
    pub member: String,
    /// Whether it never leaves after joining.
    pub stays: bool,
    /// When it crashes permanently, without deregistering.
    pub crashes_at: Option<u64>,
    /// From this time on it stays in the group.
    pub settles_at: u64,
    pub inside: bool,
    /// The end of the current active period.
    pub works_until: u64,
    /// When it may rejoin.
    pub back_at: u64,
    /// The end of the current stall, after which it resumes with its old assignment.
    pub still_until: u64,
}

/// A member's next action.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// None: it is stalled or absent.
    Idle,
    /// It joins, leaves or crashes, and loses its assignment.
    Change(Call),
    /// It consumes.
    Consume,
}

impl Presence {
    #[must_use]
    pub fn new(group: &str, member: &str, settles_at: u64) -> Self {
        Self {
            group: group.into(),
            member: member.into(),
            stays: false,
            crashes_at: None,
            settles_at,
            inside: false,
            works_until: 0,
            back_at: 0,
            still_until: 0,
        }
    }

    /// Advances the lifecycle to `now`.
    pub fn turn(&mut self, now: u64, random: &mut StdRng) -> Action {
        if now < self.still_until || !self.inside && now < self.back_at {
            return Action::Idle;
        }
        if !self.inside {
            self.works_until = now + random.random_range(ACTIVE);
            return self.changes(Change::Join);
        }
        if self.crashes_at.is_some_and(|at| at < now) {
            self.back_at = u64::MAX;
            return self.changes(Change::Crash);
        }
        if self.stays || self.settles_at <= now || now < self.works_until {
            return Action::Consume;
        }
        if random.random_bool(STALL_SHARE) {
            self.still_until = self.settles_at.min(now + random.random_range(STALL));
            self.works_until = self.still_until + random.random_range(ACTIVE);
            return Action::Idle;
        }
        self.back_at = self.settles_at.min(now + random.random_range(AWAY));
        self.changes(Change::Leave)
    }

    fn changes(&mut self, change: Change) -> Action {
        self.inside = change == Change::Join;
        let group = self.group.clone();
        let member = self.member.clone();
        Action::Change(Call::Member { group, member, change })
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_member_joins_leaves_and_settles() {
        let mut random = StdRng::seed_from_u64(1);
        let mut member = Presence::new("billing", "member-1", 60_000 * MS);
        let mut changes = Vec::new();
        let mut rests = 0;
        for now in (0..90_000 * MS).step_by(100 * usize::try_from(MS).expect("small")) {
            match member.turn(now, &mut random) {
                Action::Change(Call::Member { change, .. }) => changes.push((now, change)),
                Action::Idle if member.inside => rests += 1,
                _ => {}
            }
        }
        assert!(changes.len() > 6 && rests > 5, "{changes:?} {rests}");
        let in_turn = |pair: &[(u64, Change)]| pair[0].1 != pair[1].1;
        assert!(changes.windows(2).all(in_turn));
        assert_eq!(changes.last().expect("some").1, Change::Join);
        assert!(changes.iter().all(|(at, _)| *at <= 60_000 * MS), "{changes:?}");
    }

    #[test]
    fn a_crashed_member_does_not_rejoin() {
        let mut random = StdRng::seed_from_u64(1);
        let mut member =
            Presence { crashes_at: Some(5), ..Presence::new("billing", "member-1", u64::MAX) };
        assert!(matches!(member.turn(0, &mut random), Action::Change(_)));
        let crash = member.turn(6, &mut random);
        assert!(matches!(crash, Action::Change(Call::Member { change: Change::Crash, .. })));
        assert_eq!(member.turn(u64::MAX - 1, &mut random), Action::Idle);
    }
}
