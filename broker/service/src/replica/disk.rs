//! Tracks the disk usage of the group's replicas.
//!
//! | threshold | reached by | effect |
//! |---|---|---|
//! | `high` | a majority of the voters | consumed messages are evicted, on all replicas, and then the largest backlogs are refused |
//! | `full` | this node, or enough voters that no majority has space | all sends are refused, so that neither the log nor the key-value store runs out of space. If only the leader is full, another voter takes over |
//!
//! On a small disk, less than [`WORKING_SEGMENTS`] lie between the two. Eviction then begins earlier.
//!
//! A minority that is short of space causes no eviction: it falls behind until it has space. A
//! replica that does not report its disk never counts towards eviction.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use commitlog::Bug;
use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::units::display_size;
use raft::NodeId;
use tokio::sync::Notify;

use crate::settings::Config;

/// Poll interval. A disk takes longer than this to fill up from the `full` threshold.
const INTERVAL: Duration = Duration::from_secs(1);

/// A topic whose consumers keep up needs the two newest segments, and one that awaits its removal.
pub(crate) const WORKING_SEGMENTS: u64 = 3;
/// A disk of fewer segments cannot keep those beside a backlog, the spare and the snapshot reserve.
const MIN_SEGMENTS: u64 = 10;
/// Eviction for the working segments frees at most one part in this many of a disk.
const MAX_WORKING_SHARE: u64 = 8;

/// Disk usage thresholds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSettings {
    /// Percent used above which consumed messages are evicted.
    pub high: u64,
    /// Percent used at which sends are refused; 100 disables the check.
    pub full: u64,
    /// Neither percentage applies while this many bytes are free.
    pub reserve: u64,
    pub segment_size: u64,
}

impl DiskSettings {
    pub(crate) fn of(Config { log, .. }: &Config) -> Self {
        Self {
            high: log.disk_high,
            full: log.disk_full,
            reserve: log.disk_reserve.0,
            segment_size: log.segment_size.0,
        }
    }
}

/// Space on a file system in bytes, excluding blocks reserved for other users.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Used bytes plus the bytes available to this process.
    pub total: u64,
    /// Bytes available to this process.
    pub free: u64,
}

impl Space {
    fn used(self) -> u64 {
        self.total.saturating_sub(self.free)
    }

    /// Percent, rounded down.
    pub fn used_percent(self) -> u64 {
        self.used().saturating_mul(100).checked_div(self.total).unwrap_or(0)
    }
}

/// A replica's reported disk space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaDisk {
    /// The replica.
    pub node: NodeId,
    /// Whether it counts towards a majority.
    pub voter: bool,
    /// `None` while the replica has not reported.
    pub space: Option<Space>,
}

/// A disk's usage relative to the thresholds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Fine,
    High,
    Full,
}

/// The last observed disk usage of this node and the other replicas.
#[derive(Debug)]
pub struct Disk {
    settings: DiskSettings,
    /// The broker group's thresholds for eviction. Sends are refused by this node's own.
    eviction: Mutex<DiskSettings>,
    seen: Mutex<Space>,
    log_capacity: Mutex<Option<u64>>,
    replicas: Mutex<Vec<ReplicaDisk>>,
    /// The usage last logged for each replica.
    logged: Mutex<BTreeMap<NodeId, Usage>>,
    shortage: Notify,
}

impl Disk {
    /// Creates a monitor without observations.
    pub fn new(settings: DiskSettings) -> Self {
        Disk {
            settings,
            eviction: Mutex::new(settings),
            seen: Mutex::default(),
            log_capacity: Mutex::default(),
            replicas: Mutex::default(),
            logged: Mutex::default(),
            shortage: Notify::new(),
        }
    }

    pub(super) fn set_eviction(&self, high: u64, reserve: u64) {
        *self.eviction.lock() = DiskSettings { high, reserve, ..self.settings };
    }

    /// Records the disk reports of all members, including this node.
    pub(crate) fn observe_replicas(&self, replicas: Vec<ReplicaDisk>) {
        let mut logged = self.logged.lock();
        for ReplicaDisk { node, space, .. } in &replicas {
            let Some(space) = *space else { continue };
            let before = logged.insert(*node, self.usage_of(space));
            let now = self.usage_of(space);
            let used = space.used_percent();
            match (before.unwrap_or(Usage::Fine), now) {
                (before, now) if before == now => {}
                (_, Usage::Full) => tracing::warn!(%node, used, "the disk of a replica is full"),
                (Usage::Fine, Usage::High) => {
                    tracing::warn!(%node, used, "the disk of a replica is above log.disk_high");
                }
                (_, Usage::High | Usage::Fine) => {
                    tracing::info!(%node, used, "disk usage of a replica has dropped");
                }
            }
        }
        logged.retain(|node, _| replicas.iter().any(|replica| replica.node == *node));
        drop(logged);
        *self.replicas.lock() = replicas;
        if self.excess() > 0 {
            self.shortage.notify_one();
        }
    }

    /// Resolves when a majority is next seen to be short of space.
    pub(crate) async fn shortage(&self) {
        self.shortage.notified().await;
    }

    fn usage_of(&self, space: Space) -> Usage {
        if self.is_full_at(space) {
            Usage::Full
        } else if self.excess_of(space) > 0 {
            Usage::High
        } else {
            Usage::Fine
        }
    }

    /// This node's disk for the runtime table. It is `filling` within a tenth of its size of `high`.
    pub fn status(&self) -> &'static str {
        let space = self.space();
        let later = Space { free: space.free.saturating_sub(space.total / 10), ..space };
        match self.usage_of(space) {
            Usage::Full => "full",
            Usage::High => "high",
            Usage::Fine if self.usage_of(later) > Usage::Fine => "filling",
            Usage::Fine => "ok",
        }
    }

    /// Usage of the fullest disk among the replicas that have reported.
    pub fn fullest_percent(&self) -> u64 {
        let replicas = self.replicas.lock();
        let used = replicas.iter().filter_map(|replica| replica.space);
        let fullest = used.map(Space::used_percent).max().unwrap_or(0);
        fullest.max(self.space().used_percent())
    }

    /// Number of replicas whose disk is above the `high` threshold.
    pub fn short_replicas(&self) -> u64 {
        let replicas = self.replicas.lock();
        let spaces = replicas.iter().filter_map(|replica| replica.space);
        spaces.filter(|space| self.usage_of(*space) > Usage::Fine).count() as u64
    }

    /// Whether no voter is full, or a majority reports space. With one voter down, a full one would
    /// soon block every command.
    fn majority_has_space(&self) -> bool {
        let replicas = self.replicas.lock();
        let voters = replicas.iter().filter(|replica| replica.voter);
        let spaces = voters.clone().filter_map(|replica| replica.space);
        let full = spaces.clone().filter(|space| self.is_full_at(*space)).count();
        full == 0 || spaces.count() - full > voters.count() / 2
    }

    /// If this node, `own`, is full while a majority has space: the voters with space that could
    /// take over leadership, most free space first.
    pub fn successors_of(&self, own: NodeId) -> Vec<NodeId> {
        if !self.is_full_at(self.space()) || !self.majority_has_space() {
            return Vec::new();
        }
        let replicas = self.replicas.lock();
        let others = replicas.iter().filter(|replica| replica.voter && replica.node != own);
        let spaces = others.filter_map(|replica| Some((replica.space?, replica.node)));
        let mut able: Vec<_> = spaces.filter(|(space, _)| !self.is_full_at(*space)).collect();
        able.sort_by_key(|(space, _)| Reverse(space.free));
        able.into_iter().map(|(_, node)| node).collect()
    }

    fn seen(&self) -> MutexGuard<'_, Space> {
        self.seen.lock()
    }

    /// Records this node's current disk space.
    pub fn observe(&self, space: Space) {
        let before = std::mem::replace(&mut *self.seen(), space);
        if Bug::B23.is_injected() && self.is_full_at(before) {
            *self.seen() = before;
        }
        match (self.is_full_at(before), self.is_full_at(space)) {
            (false, true) => {
                let used = space.used_percent();
                tracing::warn!(used, free = space.free, "the disk is full: sends are refused");
            }
            (true, false) => tracing::info!(free = space.free, "disk space is available again"),
            (true, true) | (false, false) => {}
        }
    }

    /// The last observed space; all zero before the first observation.
    pub fn space(&self) -> Space {
        *self.seen()
    }

    /// Whether sends are refused.
    pub fn is_full(&self) -> bool {
        self.is_full_at(self.space()) || !self.majority_has_space()
    }

    /// Whether a little more data would cause evictions or refused sends. The margin is a 25th of a
    /// disk, and at most a quarter of the reserve.
    pub(crate) fn is_nearly_short(&self) -> bool {
        let is_near = |space: Space| {
            let margin = (space.total / 25).min(self.settings.reserve / 4);
            let later = Space { free: space.free.saturating_sub(margin), ..space };
            self.usage_of(later) > Usage::Fine || self.room_of(later) < self.working_room(later)
        };

        let replicas = self.replicas.lock().clone();
        let voters = replicas.iter().filter(|replica| replica.voter);
        let near = voters.clone().filter(|replica| replica.space.is_some_and(is_near)).count();
        self.is_full() || near > voters.count() / 2
    }

    /// Whether a node with such a disk refuses sends.
    pub fn is_full_at(&self, space: Space) -> bool {
        let full = self.settings.full;
        let is_low = space.free < self.reserve_when_full();
        space.total > 0 && is_low && full < 100 && space.used_percent() >= full
    }

    /// Where the reserve sets the thresholds, they keep the ratio of the percentages.
    fn reserve_when_full(&self) -> u64 {
        let DiskSettings { high, full, reserve, .. } = self.settings;
        if high < full && full < 100 { reserve / (100 - high) * (100 - full) } else { reserve }
    }

    /// The free bytes at which a disk is full. The voters agree on `high` only, so a typo in this
    /// node's `full` must not bring an eviction forward.
    fn free_when_full(&self, space: Space) -> u64 {
        let min_free = space.total / 100 * 100_u64.saturating_sub(self.settings.full);
        min_free.min(self.reserve_when_full()).min(self.free_when_high(space))
    }

    fn room_of(&self, space: Space) -> u64 {
        space.free.saturating_sub(self.free_when_full(space))
    }

    /// The size that the log can reach until this node is full. `None` if the state's file system
    /// is the fuller one, or if history is never evicted and takes all the room anyway.
    pub(crate) fn log_capacity(&self) -> Option<u64> {
        let evicts = self.eviction.lock().high < 100;
        self.log_capacity.lock().filter(|_| evicts)
    }

    /// Bytes that can be written until a majority of the voters is full.
    pub(crate) fn room(&self) -> u64 {
        let room_of = |space| self.room_of(space);
        let replicas = self.replicas.lock();
        let voters = replicas.iter().filter(|replica| replica.voter);
        let mut rooms: Vec<u64> =
            voters.map(|replica| replica.space.map_or(u64::MAX, room_of)).collect();
        rooms.sort_unstable();
        rooms.get(rooms.len() / 2).copied().unwrap_or_else(|| room_of(self.space()))
    }

    /// Names the threshold that the disks have passed. If other files take most of the space, it
    /// says so, because no deletion of messages then helps.
    pub(crate) fn describe_shortage(&self, log_bytes: u64) -> String {
        let is_full = self.is_full();
        let own = self.space();
        let is_high = self.excess() > 0;
        let is_own = if is_full { self.is_full_at(own) } else { self.excess_of(own) > 0 };
        let reported = self.replicas.lock().clone();
        let voters = reported.iter().filter(|replica| replica.voter);
        let fullest = voters.filter_map(|replica| replica.space).min_by_key(|space| space.free);
        let space = if is_own { own } else { fullest.unwrap_or(own) };

        let whose = if space == own { "the leader" } else { "a replica" };
        let state = if is_full { "full" } else { "nearly full" };
        let (key, percent) = if is_high && !is_full {
            ("log.disk_high", self.eviction.lock().high)
        } else {
            ("log.disk_full", self.settings.full)
        };
        let mut text = format!(
            "the disk of {whose} is {state}: {} % is used and {} is free, and {key} is {percent}",
            space.used_percent(),
            rounded_size(space.free),
        );

        if !is_full && !is_high {
            text += "; the room that is left is kept for topics whose consumers keep up";
        }
        if self.eviction.lock().high == 100 {
            text += "; log.disk_high is 100, so no message is deleted before its retention time";
        }
        if space.total / MIN_SEGMENTS < self.settings.segment_size {
            text += &format!(
                "; the disk is too small for a log.segment_size of {}, and should have {}",
                display_size(self.settings.segment_size),
                display_size(MIN_SEGMENTS * self.settings.segment_size),
            );
        }
        if log_bytes < space.used() / 2 {
            text += &format!(
                "; the log takes only {} of it, so remove other files, or raise {key} or lower \
                 log.disk_reserve on every replica",
                rounded_size(log_bytes),
            );
        }
        text
    }

    /// Bytes to free until no majority of the voters is short of space. Until the voters are known,
    /// this node's own disk counts.
    pub fn excess(&self) -> u64 {
        let replicas = self.replicas.lock();
        let voters = replicas.iter().filter(|replica| replica.voter);
        let excess = |replica: &ReplicaDisk| replica.space.map_or(0, |space| self.excess_of(space));
        let mut excesses: Vec<u64> = voters.map(excess).collect();
        excesses.sort_unstable_by_key(|excess| Reverse(*excess));
        excesses.get(excesses.len() / 2).copied().unwrap_or_else(|| self.excess_of(self.space()))
    }

    /// The free bytes below which messages are evicted.
    fn free_when_high(&self, space: Space) -> u64 {
        let DiskSettings { high, reserve, .. } = *self.eviction.lock();
        (space.total / 100 * 100_u64.saturating_sub(high)).min(reserve)
    }

    pub(crate) fn excess_of(&self, space: Space) -> u64 {
        self.free_when_high(space).saturating_sub(space.free)
    }

    /// The room below `full` that eviction keeps free for the working segments.
    pub(crate) fn working_room(&self, space: Space) -> u64 {
        if self.eviction.lock().high == 100 {
            return 0;
        }
        (WORKING_SEGMENTS * self.settings.segment_size).min(space.total / MAX_WORKING_SHARE)
    }

    /// The file system that has passed the highest threshold. Percentages only break a tie: a large
    /// disk with its reserve free is fine at any percentage, and must not hide a small, full one.
    fn fullest(&self, spaces: impl IntoIterator<Item = Space>) -> Option<Space> {
        spaces.into_iter().max_by_key(|space| (self.usage_of(*space), space.used_percent()))
    }

    /// Polls the file systems of the log and the state until dropped; the fuller one counts. Passes
    /// each observation to `replicas`, which returns the reports of all members.
    pub async fn watch(
        &self,
        paths: [PathBuf; 2],
        log_bytes: impl Fn() -> u64,
        replicas: impl Fn(Space) -> Vec<ReplicaDisk>,
    ) {
        loop {
            let [of_log, of_state] = paths.each_ref().map(|path| space_at(path));
            if let Some(fullest) = self.fullest(of_log.into_iter().chain(of_state)) {
                let capacity = |space: Space| {
                    (space.free + log_bytes()).saturating_sub(self.free_when_full(space))
                };
                *self.log_capacity.lock() =
                    of_log.filter(|space| space.total == fullest.total).map(capacity);

                self.observe(fullest);
                self.observe_replicas(replicas(fullest));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// A measured size, for a person.
pub(crate) fn rounded_size(bytes: u64) -> String {
    let unit = [30, 20, 10].into_iter().find(|shift| bytes >> shift >= 10).unwrap_or(0);
    display_size(bytes >> unit << unit)
}

/// `None` if the path does not exist yet.
pub(crate) fn space_at(path: &Path) -> Option<Space> {
    match rustix::fs::statvfs(path) {
        Ok(found) => {
            let used = found.f_blocks.saturating_sub(found.f_bfree);
            let total = used + found.f_bavail;
            let free = found.f_bavail;
            Some(Space { total: total * found.f_frsize, free: free * found.f_frsize })
        }
        Err(error) => {
            tracing::debug!(path = %path.display(), error = %ErrorChain(&error), "space on the disk not known");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    const DEFAULTS: DiskSettings =
        DiskSettings { high: 85, full: 90, reserve: 16 * GIB, segment_size: GIB / 4 };

    fn seen(total: u64, free: u64) -> Disk {
        let disk = Disk::new(DEFAULTS);
        disk.observe(Space { total, free });
        disk
    }

    #[test]
    fn a_disk_is_full_above_its_bound_and_high_before() {
        let disk = seen(100 * GIB, 20 * GIB);
        assert_eq!((disk.is_full(), disk.excess()), (false, 0));
        let disk = seen(100 * GIB, 12 * GIB);
        assert_eq!((disk.is_full(), disk.excess() / GIB), (false, 3));
        let disk = seen(100 * GIB, 10 * GIB);
        assert_eq!((disk.is_full(), disk.excess() / GIB), (true, 5));
        disk.observe(Space { total: 200 * GIB, free: 110 * GIB });
        assert_eq!((disk.is_full(), disk.excess()), (false, 0));
    }

    #[test]
    fn the_room_ends_where_all_sends_are_refused() {
        assert_eq!(seen(100 * GIB, 14 * GIB).room(), 4 * GIB);
        assert_eq!(seen(100 * GIB, 9 * GIB).room(), 0);

        let disk = seen(100 * GIB, 50 * GIB);
        let free = [(1, 50), (2, 2), (3, 13)];
        disk.observe_replicas(free.map(|(node, free)| replica(node, true, free * GIB)).into());
        assert_eq!(disk.room(), 3 * GIB, "one full replica is a minority");
    }

    #[test]
    fn the_working_room_is_three_segments_or_an_eighth_of_the_disk() {
        let working_room = |total| seen(total, 0).working_room(Space { total, free: 0 });
        assert_eq!([100 * GIB, 2 * GIB].map(working_room), [3 * GIB / 4, GIB / 4]);
    }

    #[test]
    fn a_typo_in_the_limit_for_refusals_does_not_shrink_the_room() {
        let disk = Disk::new(DiskSettings { full: 9, ..DEFAULTS });
        disk.observe(Space { total: 100 * GIB, free: 50 * GIB });
        assert_eq!(disk.room(), 35 * GIB);
    }

    #[test]
    fn a_shortage_that_other_files_caused_names_the_settings() {
        let disk = seen(250 * GIB, 10 * GIB);
        let text = disk.describe_shortage(GIB);
        assert!(text.contains("96 % is used") && text.contains("raise log.disk_full"), "{text}");
        assert_eq!(
            [9000, 83_990_704, 13 * GIB + 5].map(rounded_size),
            ["9000 B", "80 MiB", "13 GiB"]
        );
        assert!(!disk.describe_shortage(230 * GIB).contains("other files"));
    }

    #[test]
    fn plenty_is_enough_however_large_the_disk() {
        let disk = seen(1000 * GIB, 16 * GIB);
        assert_eq!((disk.is_full(), disk.excess()), (false, 0));
        assert_eq!(seen(1000 * GIB, 15 * GIB).excess(), GIB, "no more than restores the reserve");
        assert!(seen(1000 * GIB, 10 * GIB).is_full());
        let unknown = seen(0, 0);
        assert_eq!((unknown.is_full(), unknown.excess()), (false, 0));
    }

    #[test]
    fn eviction_begins_well_before_refusal_on_disks_of_any_size() {
        for total in [10, 100, 120, 160, 1000, 20_000].map(|gib| gib * GIB) {
            let mut free =
                (0..=200).rev().map(|tenths| tenths * GIB / 10).filter(|free| *free < total);
            let evicts = free.find(|free| seen(total, *free).excess() > 0).unwrap();
            let refuses = free.find(|free| seen(total, *free).is_full()).unwrap();
            assert!(refuses < evicts / 4 * 3, "{total}: {evicts} and {refuses} free");
        }
    }

    #[test]
    fn a_large_disk_with_its_reserve_free_does_not_hide_a_full_one() {
        let disk = seen(0, 0);
        let large = Space { total: 1000 * GIB, free: 40 * GIB };
        let small = |free| Space { total: 100 * GIB, free: free * GIB };
        assert_eq!(disk.fullest([small(8), large]), Some(small(8)), "above log.disk_full");
        assert_eq!(disk.fullest([large, small(12)]), Some(small(12)), "above log.disk_high");
        assert_eq!(disk.fullest([large, small(50)]), Some(large), "both are fine");
    }

    #[test]
    fn a_hundred_percent_is_never_exceeded() {
        let disk = Disk::new(DiskSettings { high: 100, full: 100, ..DEFAULTS });
        // The total is not a multiple of 100.
        disk.observe(Space { total: GIB + 77, free: 0 });
        assert_eq!((disk.is_full(), disk.excess()), (false, 0));
    }

    fn replica(node: u64, voter: bool, free: u64) -> ReplicaDisk {
        let space = Some(Space { total: 100 * GIB, free });
        ReplicaDisk { node: NodeId(node), voter, space }
    }

    #[test]
    fn a_short_minority_evicts_nothing_and_stops_nobody() {
        let disk = seen(100 * GIB, 50 * GIB);
        let fine = |node| replica(node, true, 50 * GIB);
        disk.observe_replicas(vec![fine(1), fine(2), replica(3, true, 2 * GIB)]);
        assert_eq!((disk.is_full(), disk.excess()), (false, 0));
        assert_eq!((disk.fullest_percent(), disk.short_replicas()), (98, 1));
        let learners = [4, 5, 6, 7].map(|node| replica(node, false, GIB));
        disk.observe_replicas([&[fine(1), fine(2), fine(3)][..], &learners].concat());
        assert_eq!((disk.is_full(), disk.excess(), disk.short_replicas()), (false, 0, 4));
    }

    #[test]
    fn a_short_majority_evicts_until_it_is_a_minority() {
        let excess = |free: &[Option<u64>]| {
            // The leader's own disk has no more weight than the others.
            let disk = seen(100 * GIB, free[0].unwrap() * GIB);
            let voter = |(node, free): (u64, &Option<u64>)| match free {
                Some(free) => replica(node, true, free * GIB),
                None => ReplicaDisk { space: None, ..replica(node, true, 0) },
            };
            disk.observe_replicas((1..).zip(free).map(voter).collect());
            disk.excess() / GIB
        };
        assert_eq!(excess(&[Some(2), Some(50), Some(50)]), 0);
        assert_eq!(excess(&[Some(2), Some(50), None]), 0);
        assert_eq!(excess(&[Some(2), Some(50)]), 0);
        assert_eq!(excess(&[Some(50), Some(2), Some(12)]), 3);
        assert_eq!(excess(&[Some(2), Some(5), Some(12)]), 10);
        assert_eq!(excess(&[Some(2), Some(2), Some(50), Some(50), Some(50)]), 0);
    }

    #[test]
    fn a_full_majority_refuses_sends_until_one_has_space() {
        let disk = seen(100 * GIB, 50 * GIB);
        let fine = replica(1, true, 50 * GIB);
        let full = |node| replica(node, true, 2 * GIB);
        disk.observe_replicas(vec![fine, full(2), full(3)]);
        assert!(disk.is_full());
        let down = |node| ReplicaDisk { space: None, ..full(node) };
        disk.observe_replicas(vec![fine, full(2), down(3)]);
        assert!(disk.is_full(), "every commit needs the full one");
        disk.observe_replicas(vec![fine, down(2), down(3)]);
        assert!(!disk.is_full(), "a lost quorum is not a full disk");
        disk.observe_replicas(vec![fine, full(2), replica(3, true, 50 * GIB)]);
        assert!(!disk.is_full());
    }

    #[test]
    fn a_full_leader_is_followed_by_the_voter_with_most_space_if_that_helps() {
        let disk = seen(100 * GIB, GIB);
        let own = replica(1, true, GIB);
        let others = [replica(2, true, 30 * GIB), replica(3, true, 40 * GIB)];
        disk.observe_replicas(vec![own, others[0], others[1], replica(4, false, 90 * GIB)]);
        assert_eq!(disk.successors_of(NodeId(1)), [NodeId(3), NodeId(2)]);
        disk.observe_replicas(vec![own, others[0], replica(3, true, GIB)]);
        assert_eq!(disk.successors_of(NodeId(1)), [], "no majority could store anything");
        disk.observe(Space { total: 100 * GIB, free: 50 * GIB });
        disk.observe_replicas(vec![replica(1, true, 50 * GIB), others[0], others[1]]);
        assert_eq!(disk.successors_of(NodeId(1)), [], "it has space itself");
    }

    #[tokio::test]
    async fn a_real_disk_is_seen() {
        let disk = Disk::new(DEFAULTS);
        let paths = [PathBuf::from("/no/such/path"), std::env::temp_dir()];
        let watch = disk.watch(paths, || 0, |_| Vec::new());
        let _ = tokio::time::timeout(Duration::from_millis(20), watch).await;
        assert!(disk.space().total > 0);
    }
}
