//! Membership changes concurrent with other faults.
//!
//! Replicas are added, promoted, demoted and removed, and those whose machine is permanently lost
//! are replaced by new ones with empty disks. Like a real operator, it uses the group's public API
//! and does not know about the faults in progress.
//!
//! The group decides which changes are allowed. The only restriction here is that no disk is lost
//! while that could cost a majority.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{Change, NodeId};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, IteratorRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use turmoil::Sim;

use crate::faults::Faults;
use crate::node::{Origin, Request};
use crate::plan::by_weight;
use crate::platform::{address, host};
use crate::quorums::Membership;
use crate::startup::start_machine;
use crate::world::World;

/// Maximum number of machines: each slows the simulation, and more voters find no more bugs.
const MAX_MACHINES: usize = 6;
/// Time for the group to form before the first change.
const INITIAL_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Starts a machine with an empty disk, which requests to join.
    Provision,
    Add,
    Promote,
    Demote,
    Remove,
    /// Replaces a voter with a learner.
    Replace,
    /// Replaces a lost member with a learner, or removes it if there is none.
    ReplaceLost,
    /// Permanently loses a machine and its disk.
    LoseDisk,
    /// Restarts a lost machine under its old id, with an empty disk.
    RestartEmpty,
}

/// The actions and their weights. Each step shuffles them, and takes the first that applies.
const ACTIONS: [(Action, usize); 9] = [
    (Action::Provision, 2),
    (Action::Add, 5),
    (Action::Promote, 5),
    (Action::Demote, 1),
    (Action::Remove, 1),
    (Action::Replace, 2),
    (Action::ReplaceLost, 4),
    (Action::LoseDisk, 2),
    (Action::RestartEmpty, 1),
];

pub(crate) struct Operator {
    random: StdRng,
    world: World,
    next: Duration,
}

/// The group and its machines, by id.
struct View {
    members: Membership,
    voters: Vec<u64>,
    /// Excluding lost machines.
    learners: Vec<u64>,
    /// Members whose machine is lost.
    gone: Vec<u64>,
    /// Machines that are waiting to join.
    waiting: Vec<u64>,
}

impl Operator {
    pub(crate) fn new(random: &mut StdRng, world: World) -> Operator {
        Operator { random: StdRng::from_rng(random), world, next: INITIAL_DELAY }
    }

    /// Takes the next action if it is due.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, faults: &Faults, now: Duration) {
        if now < self.next {
            return;
        }
        let max_ms = self.world.plan.change_ms;
        self.next = now + Duration::from_millis(self.random.random_range(max_ms / 10..max_ms));
        let Some(view) = self.view() else { return };
        if self.world.plan.standbys > 0 {
            return self.switch(&view);
        }
        let mut actions = by_weight(&ACTIONS);
        actions.shuffle(&mut self.random);
        for action in actions {
            if self.attempt(action, &view, sim, faults) {
                return;
            }
        }
    }

    fn switch(&mut self, view: &View) {
        if let Some(&standby) = view.learners.choose(&mut self.random) {
            self.world.journal.note("operator", format_args!("switch to node {standby}"));
            self.world.machines.get(standby).request(Request::Switch);
        }
    }

    fn view(&self) -> Option<View> {
        let members = self.world.replicas.members()?;
        let machines = self.world.machines.all();
        let is_gone = |id: &u64| self.world.machines.get(*id).is_gone();
        let (gone, present): (Vec<u64>, Vec<u64>) =
            members.nodes().iter().partition(|id| is_gone(id));
        let (voters, learners) = present.into_iter().partition(|id| members.is_voter(*id));
        let newest = members.nodes().last().copied().unwrap_or(0);
        let waits = |id: &u64| *id > newest && !is_gone(id);
        let waiting = machines.iter().map(|node| node.id).filter(waits).collect();
        Some(View { members, voters, learners, gone, waiting })
    }

    /// Returns false if the action does not apply to the current membership.
    fn attempt(&mut self, action: Action, view: &View, sim: &mut Sim<'_>, faults: &Faults) -> bool {
        let learner = view.learners.choose(&mut self.random).copied().map(NodeId);
        let voter = match view.voters.len() {
            0 | 1 => None,
            _ => view.voters.choose(&mut self.random).copied().map(NodeId),
        };
        let change = match action {
            Action::Provision => return self.provision(view, sim),
            Action::LoseDisk => return self.lose_disk(view, sim, faults),
            Action::RestartEmpty => return self.restart_empty(view, sim),
            Action::Add => view.waiting.first().map(|&id| {
                let raft_addr = address(id);
                Change::AddLearner { node: NodeId(id), raft_addr }
            }),
            Action::Promote => learner.map(|node| Change::Promote { node }),
            Action::Demote => voter.map(|node| Change::Demote { node }),
            Action::Remove => {
                let member = if self.random.random() { voter } else { learner };
                member.map(|node| Change::Remove { node })
            }
            Action::Replace => voter.zip(learner).map(|(old, with)| Change::Replace { old, with }),
            Action::ReplaceLost => view.gone.first().map(|&old| {
                let old = NodeId(old);
                learner.map_or(Change::Remove { node: old }, |with| Change::Replace { old, with })
            }),
        };
        let Some(change) = change else { return false };
        self.world.journal.note("operator", &change);
        // The leader is not known for certain, so every node that considers itself leader tries.
        for node in self.world.machines.present() {
            node.request(Request::Change(change.clone()));
        }
        true
    }

    fn provision(&mut self, view: &View, sim: &mut Sim<'_>) -> bool {
        if self.world.machines.present().len() >= MAX_MACHINES || !view.waiting.is_empty() {
            return false;
        }
        let count = self.random.random_range(1..=view.members.nodes().len());
        let members = view.members.nodes().iter().copied().sample(&mut self.random, count);
        let event = format!("a new machine requests to join through {members:?}");
        let id = start_machine(sim, Origin::Join { members }, &self.world);
        self.world.journal.note(format_args!("node {id}"), event);
        true
    }

    /// Only while all members are healthy and no membership change is in progress: otherwise the
    /// loss could cost the group its majority.
    fn lose_disk(&mut self, view: &View, sim: &mut Sim<'_>, faults: &Faults) -> bool {
        let free: BTreeSet<u64> = faults.free().into_iter().collect();
        let machines = self.world.machines.present();
        let settled = self.world.replicas.settled_members(&machines);
        let healthy = settled.is_some_and(|members| members.nodes().is_subset(&free));
        let changes = machines.iter().filter_map(|node| node.running()?.group?.replication());
        if !healthy
            || view.voters.len() < 3
            || changes.into_iter().any(|replication| replication.change.is_some())
        {
            return false;
        }
        let lost = view.members.nodes().iter().copied().choose(&mut self.random);
        let lost = lost.expect("a group has members");
        self.world.journal.note(format_args!("node {lost}"), "is permanently lost, with its disk");
        self.world.journal.count("disks lost");
        self.world.machines.get(lost).remove_permanently();
        sim.crash(host(lost));
        true
    }

    /// The group must not accept it as the old replica: it has lost its vote and its log.
    fn restart_empty(&mut self, view: &View, sim: &mut Sim<'_>) -> bool {
        let idle = |id: &&u64| self.world.machines.get(**id).running().is_none();
        let Some(&id) = view.gone.iter().find(idle) else { return false };
        self.world.journal.note(format_args!("node {id}"), "restarts with an empty disk");
        if let Err(error) = self.world.machines.get(id).wipe() {
            panic!("failed to wipe the disk of node {id}: {error}");
        }
        sim.bounce(host(id));
        true
    }
}
