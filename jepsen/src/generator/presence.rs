//! Schedules when a consumer group member joins, leaves and stalls.

use rand::RngExt;
use rand::rngs::StdRng;

use super::MS;
use crate::history::{Call, Change};

/// How long it works at a time.
const WORKS: std::ops::Range<u64> = 0..2_000 * MS;

/// How long it stays away once it has left: often longer than others may take to get its share.
const AWAY: std::ops::Range<u64> = 0..12_000 * MS;

/// How long it stands still at a time: the others may get what it had meanwhile, and it does not know.
/// Shorter than members have to agree in ([`crate::history::Limits::rebalance_ms`]): who leads since may
/// not have heard of it.
const STILL: std::ops::Range<u64> = 500 * MS..4_500 * MS;

/// Of the times when it stops working, this share it stands still, and leaves at the others.
const STOPS: f64 = 0.25;

/// A member, and where it is. Times are in ns since the start.
#[derive(Debug)]
pub struct Presence {
    pub group: String,
    pub member: String,
    /// Never leaves once it is in.
    pub stays: bool,
    /// When it goes for good, without a word; never if absent.
    pub crashes_at: Option<u64>,
    /// When it stops to come and go, and is in.
    pub settles_at: u64,
    pub inside: bool,
    /// Until when it works.
    pub works_until: u64,
    /// When it may come back.
    pub back_at: u64,
    /// Until when it stands still. Then it goes on with what it had.
    pub still_until: u64,
}

/// What a member does at one moment.
#[derive(Debug, PartialEq, Eq)]
pub enum Turn {
    /// Nothing.
    Rests,
    /// It comes or goes: whatever it had is not its own any more.
    Changes(Call),
    /// What members are for.
    Works,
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

    /// What it does now.
    pub fn turn(&mut self, now: u64, random: &mut StdRng) -> Turn {
        if now < self.still_until || !self.inside && now < self.back_at {
            return Turn::Rests;
        }
        if !self.inside {
            self.works_until = now + random.random_range(WORKS);
            return self.changes(Change::Join);
        }
        if self.crashes_at.is_some_and(|at| at < now) {
            self.back_at = u64::MAX;
            return self.changes(Change::Crash);
        }
        if self.stays || self.settles_at <= now || now < self.works_until {
            return Turn::Works;
        }
        if random.random_bool(STOPS) {
            self.still_until = self.settles_at.min(now + random.random_range(STILL));
            self.works_until = self.still_until + random.random_range(WORKS);
            return Turn::Rests;
        }
        self.back_at = self.settles_at.min(now + random.random_range(AWAY));
        self.changes(Change::Leave)
    }

    fn changes(&mut self, change: Change) -> Turn {
        self.inside = change == Change::Join;
        let (group, member) = (self.group.clone(), self.member.clone());
        Turn::Changes(Call::Member { group, member, change })
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn it_comes_goes_and_settles() {
        let mut random = StdRng::seed_from_u64(1);
        let mut member = Presence::new("billing", "member-1", 60_000 * MS);
        let (mut changes, mut rests) = (Vec::new(), 0);
        for now in (0..90_000 * MS).step_by(100 * usize::try_from(MS).expect("small")) {
            match member.turn(now, &mut random) {
                Turn::Changes(Call::Member { change, .. }) => changes.push((now, change)),
                Turn::Rests if member.inside => rests += 1,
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
    fn who_crashed_does_not_come_back() {
        let mut random = StdRng::seed_from_u64(1);
        let mut member =
            Presence { crashes_at: Some(5), ..Presence::new("billing", "member-1", u64::MAX) };
        assert!(matches!(member.turn(0, &mut random), Turn::Changes(_)));
        let crash = member.turn(6, &mut random);
        assert!(matches!(crash, Turn::Changes(Call::Member { change: Change::Crash, .. })));
        assert_eq!(member.turn(u64::MAX - 1, &mut random), Turn::Rests);
    }
}
