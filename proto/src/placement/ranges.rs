//! Ranges of keys, and their owners.

use std::{collections::BTreeSet, ops::Range};

use crate::admin::KeyRanges;

/// Each remainder of the modulus has 2^32 points.
const POINT_BITS: u32 = 32;
/// The owner of the keys that are elsewhere.
pub(super) const NO_OWNER: u32 = 0;

/// The finalizer of `SplitMix64`. Written out because its values must never change.
fn mix(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

impl KeyRanges {
    /// Gives each key to owner 1 plus its remainder.
    pub(super) fn by_remainder(modulus: u32) -> Self {
        let starts = (0..modulus).map(|remainder| u64::from(remainder) << POINT_BITS);
        Self { modulus, starts: starts.collect(), owners: (1..=modulus).collect() }
    }

    /// Whether the key has an owner.
    pub fn contains(&self, key: u64) -> bool {
        self.owner(key) != NO_OWNER
    }

    pub(super) fn owner(&self, key: u64) -> u32 {
        let remainder = key % u64::from(self.modulus.max(1));
        self.owner_at(remainder << POINT_BITS | mix(key) >> POINT_BITS)
    }

    fn owner_at(&self, point: u64) -> u32 {
        let after = self.starts.partition_point(|start| *start <= point);
        after.checked_sub(1).and_then(|at| self.owners.get(at)).copied().unwrap_or(NO_OWNER)
    }

    fn points(&self) -> u64 {
        u64::from(self.modulus) << POINT_BITS
    }

    fn spans(&self) -> impl Iterator<Item = (Range<u64>, u32)> {
        let ends = self.starts.iter().skip(1).copied().chain([self.points()]);
        let spans = self.starts.iter().zip(ends).map(|(start, end)| *start..end);
        spans.zip(self.owners.iter().copied())
    }

    /// Joins adjacent ranges of one owner. `ranges` are starts and owners, ascending.
    fn with_ranges(&self, ranges: impl IntoIterator<Item = (u64, u32)>) -> Self {
        let mut joined = Self { modulus: self.modulus, ..Self::default() };
        for (start, owner) in ranges {
            if joined.owners.last() != Some(&owner) {
                joined.starts.push(start);
                joined.owners.push(owner);
            }
        }
        joined
    }

    pub(super) fn renumbered(&self, new_owner: impl Fn(u32) -> u32) -> Self {
        self.with_ranges(self.spans().map(|(span, owner)| (span.start, new_owner(owner))))
    }

    /// Gives the owners 1 to `count` equal shares. Only the keys beyond an owner's share move, and
    /// those that have no owner.
    pub(super) fn balanced(&self, count: u32) -> Self {
        let points = self.points();
        let count = u64::from(count);
        let share = |nth: u64| points / count + u64::from(nth < points % count);
        let mut room: Vec<u64> = (0..count).map(share).collect();
        let mut ranges = Vec::new();
        let mut surplus = Vec::new();
        for (span, owner) in self.spans() {
            let mut kept = 0;
            if let Some(room) = (owner as usize).checked_sub(1).and_then(|at| room.get_mut(at)) {
                kept = (span.end - span.start).min(*room);
                *room -= kept;
            }
            if kept > 0 {
                ranges.push((span.start, owner));
            }
            surplus.push(span.start + kept..span.end);
        }
        let mut takers = (1..).zip(room).filter(|(_, room)| *room > 0).peekable();
        for mut span in surplus {
            while !span.is_empty() {
                let (owner, room) = takers.peek_mut().expect("the shares add up to all points");
                let taken = (span.end - span.start).min(*room);
                ranges.push((span.start, *owner));
                span.start += taken;
                *room -= taken;
                takers.next_if(|(_, room)| *room == 0);
            }
        }
        ranges.sort_unstable();
        self.with_ranges(ranges)
    }

    /// The owners that have a key which they did not have in `before`.
    pub(super) fn gainers(&self, before: &Self) -> BTreeSet<u32> {
        let is_comparable = self.modulus == before.modulus;
        let has_gained =
            |point: &&u64| !is_comparable || self.owner_at(**point) != before.owner_at(**point);
        let changes = self.starts.iter().chain(&before.starts).filter(has_gained);
        changes.map(|point| self.owner_at(*point)).filter(|owner| *owner != NO_OWNER).collect()
    }

    /// Whether every key has one of the owners 1 to `count`.
    pub(super) fn is_complete(&self, count: u64) -> bool {
        self.starts.first() == Some(&0)
            && self.starts.len() == self.owners.len()
            && self
                .spans()
                .all(|(span, owner)| !span.is_empty() && (1..=count).contains(&owner.into()))
    }
}
