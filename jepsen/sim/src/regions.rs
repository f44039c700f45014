//! The last phase of a simulation with standbys: a failover, while the faults go on.
//!
//! The old region may be alive, cut off or down, and any standby is asked at any time, also while
//! another one is at work. In the end one history must have won, and nothing that was committed may
//! be gone: it is in that history, or on a superseded replica.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use proto::standby::epoch_of;
use proto::standby_rpc::Standing;
use raft::Regions;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::node::{Node, Request};
use crate::world::World;

/// The pause between two requests for a failover.
const PAUSE_MS: std::ops::Range<u64> = 5..1500;
/// The pause between two writes to each node.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) struct Failover {
    random: StdRng,
    world: World,
    standbys: Vec<Arc<Node>>,
    old: Vec<Arc<Node>>,
    next_request: Duration,
    next_write: Duration,
}

impl Failover {
    pub(crate) fn new(mut random: StdRng, world: World, now: Duration) -> Failover {
        let members = world.replicas.members().expect("the group has formed");
        let machines = world.machines.present().into_iter();
        let (old, standbys) = machines.partition(|node| members.is_voter(node.id));
        world.replicas.expect_failover();
        let next_request = now + Duration::from_millis(random.random_range(PAUSE_MS));
        Failover { random, world, standbys, old, next_request, next_write: now }
    }

    /// The pairs of nodes in different regions.
    pub(crate) fn links(&self) -> Vec<(u64, u64)> {
        let pairs = self.old.iter().flat_map(|a| self.standbys.iter().map(move |b| (a.id, b.id)));
        pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
    }

    pub(crate) fn step(&mut self, now: Duration) {
        if now >= self.next_write {
            self.next_write = now + WRITE_INTERVAL;
            self.world.machines.present().iter().for_each(|node| node.request(Request::Write));
        }
        if now >= self.next_request {
            self.next_request = now + Duration::from_millis(self.random.random_range(PAUSE_MS));
            let standby = self.standbys.choose(&mut self.random).expect("there is a standby");
            self.world.journal.note("operator", format_args!("promote node {}", standby.id));
            standby.request(Request::Promote);
        }
    }

    pub(crate) fn has_leader(&self) -> bool {
        let mut statuses =
            self.standbys.iter().filter_map(|node| Some(node.running()?.group?.status()));
        statuses.any(|status| status.role.is_leader() && epoch_of(status.term.0) > 0)
    }

    /// Whether the old region is superseded, and the others agree on their logs.
    pub(crate) fn has_settled(&self) -> bool {
        let state = |node: &Arc<Node>| {
            let group = node.running()?.group?;
            let status = group.status();
            (status.applied == status.last).then(|| (Regions::of(&group).standing(), status.last))
        };
        let is_superseded = |node| matches!(state(node), Some((Standing::Superseded, _)));
        let active: Vec<_> =
            self.standbys.iter().filter(|node| !is_superseded(node)).map(state).collect();
        let ends: BTreeSet<_> = active
            .iter()
            .map(|state| state.filter(|(standing, _)| *standing == Standing::Active))
            .map(|state| state.map(|(_, last)| last))
            .collect();
        self.old.iter().all(is_superseded)
            && 2 * active.len() > self.standbys.len()
            && ends.len() == 1
            && !ends.contains(&None)
    }

    /// Checks that a superseded replica has the last entry that the old history committed.
    pub(crate) fn check_nothing_is_gone(&self) {
        let Some(last) = self.world.replicas.last_applied_before_failover() else { return };
        let has_it = |node: &Arc<Node>| {
            let Some(log) = node.running().and_then(|running| running.log) else { return false };
            let found = log.entry_info(last.index).ok().flatten();
            log.state().purged >= Some(last) || found.is_some_and(|entry| entry.log_id == last)
        };
        if self.old.iter().any(has_it) {
            self.world.journal.count("failovers");
        } else {
            self.world.journal.violated(format_args!("no superseded replica has entry {last}"));
        }
    }
}
