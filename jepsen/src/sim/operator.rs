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
use crate::node::{Order, Origin};
use crate::platform::{address, host};
use crate::quorums::Membership;
use crate::startup::start_machine;
use crate::world::World;

/// Machines that are there at a time: each costs time, and more voters show nothing new.
const MOST: usize = 6;
/// Before the first change: a group has to form first.
const FORMS_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wish {
    /// A machine with an empty disk asks to be let in.
    SetUp,
    Add,
    Promote,
    Demote,
    Remove,
    /// A voter by a learner.
    Replace,
    /// A member whose machine is gone, by a learner if there is one.
    ReplaceGone,
    /// A machine is gone for good, with its disk.
    LoseDisk,
    /// It comes back as if nothing had happened, but with an empty disk.
    ComeBackEmpty,
}

/// As often as they are listed, as far as they make sense.
const WISHES: [Wish; 23] = [
    Wish::SetUp,
    Wish::SetUp,
    Wish::Add,
    Wish::Add,
    Wish::Add,
    Wish::Add,
    Wish::Add,
    Wish::Promote,
    Wish::Promote,
    Wish::Promote,
    Wish::Promote,
    Wish::Promote,
    Wish::Demote,
    Wish::Remove,
    Wish::Replace,
    Wish::Replace,
    Wish::ReplaceGone,
    Wish::ReplaceGone,
    Wish::ReplaceGone,
    Wish::ReplaceGone,
    Wish::LoseDisk,
    Wish::LoseDisk,
    Wish::ComeBackEmpty,
];

pub(crate) struct Operator {
    random: StdRng,
    world: World,
    next: Duration,
}

/// The group and its machines, by id.
struct Scene {
    members: Membership,
    voters: Vec<u64>,
    /// With a machine that is there.
    learners: Vec<u64>,
    /// Members whose machine is gone.
    gone: Vec<u64>,
    /// Machines that ask to be let in.
    waiting: Vec<u64>,
}

impl Operator {
    pub(crate) fn new(random: &mut StdRng, world: World) -> Operator {
        Operator { random: StdRng::from_rng(random), world, next: FORMS_WITHIN }
    }

    /// Does something about the group when it is time for that.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, faults: &Faults, now: Duration) {
        if now < self.next {
            return;
        }
        let most = self.world.plan.change_ms;
        self.next = now + Duration::from_millis(self.random.random_range(most / 10..most));
        let Some(scene) = self.look() else { return };
        let mut wishes = WISHES;
        wishes.shuffle(&mut self.random);
        for wish in wishes {
            if self.try_to(wish, &scene, sim, faults) {
                return;
            }
        }
    }

    fn look(&self) -> Option<Scene> {
        let members = self.world.replicas.members()?;
        let machines = self.world.machines.all();
        let is_gone = |id: &u64| self.world.machines.get(*id).is_gone();
        let (gone, there): (Vec<u64>, Vec<u64>) =
            members.nodes().iter().partition(|id| is_gone(id));
        let (voters, learners) = there.into_iter().partition(|id| members.is_voter(*id));
        let newest = members.nodes().last().copied().unwrap_or(0);
        let waits = |id: &u64| *id > newest && !is_gone(id);
        let waiting = machines.iter().map(|node| node.id).filter(waits).collect();
        Some(Scene { members, voters, learners, gone, waiting })
    }

    /// False if it makes no sense as things are.
    fn try_to(&mut self, wish: Wish, scene: &Scene, sim: &mut Sim<'_>, faults: &Faults) -> bool {
        let learner = scene.learners.choose(&mut self.random).copied().map(NodeId);
        let voter = match scene.voters.len() {
            0 | 1 => None,
            _ => scene.voters.choose(&mut self.random).copied().map(NodeId),
        };
        let change = match wish {
            Wish::SetUp => return self.set_up(scene, sim),
            Wish::LoseDisk => return self.lose_disk(scene, sim, faults),
            Wish::ComeBackEmpty => return self.come_back_empty(scene, sim),
            Wish::Add => scene.waiting.first().map(|&id| {
                let raft_addr = address(id);
                Change::AddLearner { node: NodeId(id), raft_addr }
            }),
            Wish::Promote => learner.map(|node| Change::Promote { node }),
            Wish::Demote => voter.map(|node| Change::Demote { node }),
            Wish::Remove => match self.random.random() {
                true => voter.map(|node| Change::Remove { node }),
                false => learner.map(|node| Change::Remove { node }),
            },
            Wish::Replace => voter.zip(learner).map(|(old, with)| Change::Replace { old, with }),
            Wish::ReplaceGone => scene.gone.first().map(|&old| {
                let old = NodeId(old);
                learner.map_or(Change::Remove { node: old }, |with| Change::Replace { old, with })
            }),
        };
        let Some(change) = change else { return false };
        self.world.journal.note("operator", &change);
        // Who leads is not known for sure: whoever thinks that it does tries.
        for node in self.world.machines.present() {
            node.order(Order::Change(change.clone()));
        }
        true
    }

    fn set_up(&mut self, scene: &Scene, sim: &mut Sim<'_>) -> bool {
        if self.world.machines.present().len() >= MOST || !scene.waiting.is_empty() {
            return false;
        }
        let some = self.random.random_range(1..=scene.members.nodes().len());
        let members = scene.members.nodes().iter().copied().sample(&mut self.random, some);
        let what = format!("a new machine asks {members:?} to be let in");
        let id = start_machine(sim, Origin::Joins { members }, &self.world);
        self.world.journal.note(format_args!("node {id}"), what);
        true
    }

    /// Only while all members are there and no other membership is on its way: who is missing or
    /// counts twice could make up the majority that the group needs.
    fn lose_disk(&mut self, scene: &Scene, sim: &mut Sim<'_>, faults: &Faults) -> bool {
        let free: BTreeSet<u64> = faults.free().into_iter().collect();
        let machines = self.world.machines.present();
        let settled = self.world.replicas.settled_members(&machines);
        let calm = settled.is_some_and(|members| members.nodes().is_subset(&free));
        let changes = machines.iter().filter_map(|node| node.running()?.group?.replication());
        if !calm || scene.voters.len() < 3 || changes.into_iter().any(|seen| seen.change.is_some())
        {
            return false;
        }
        let lost = scene.members.nodes().iter().copied().choose(&mut self.random);
        let lost = lost.expect("it has members");
        self.world.journal.note(format_args!("node {lost}"), "is gone for good, with its disk");
        self.world.journal.count("disks lost");
        self.world.machines.get(lost).goes();
        sim.crash(host(lost));
        true
    }

    /// Nobody may take it for what it was: it has forgotten whom it voted for and what it stored.
    fn come_back_empty(&mut self, scene: &Scene, sim: &mut Sim<'_>) -> bool {
        let idle = |id: &&u64| self.world.machines.get(**id).running().is_none();
        let Some(&id) = scene.gone.iter().find(idle) else { return false };
        self.world.journal.note(format_args!("node {id}"), "comes back with an empty disk");
        if let Err(error) = self.world.machines.get(id).wipe() {
            panic!("the disk of node {id} cannot be emptied: {error}");
        }
        sim.bounce(host(id));
        true
    }
}
