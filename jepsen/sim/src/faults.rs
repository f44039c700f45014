//! The simulation's nemesis: draws each fault from the seed and the group's current state.

use std::time::Duration;

use commitlog::{Disk as _, Fault as DiskFault};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, RngExt as _};
use turmoil::Sim;

use crate::clocks::SKEWED_START_MS;
use crate::node::{End, Request};
use crate::plan::by_weight;
use crate::platform::host;
use crate::world::World;

/// The pause between two faults.
const PAUSE_MS: std::ops::Range<u64> = 50..1200;
const DURATION_MS: std::ops::Range<u64> = 30..3000;
/// An armed power failure happens after this time at the latest, even without disk calls.
const POWER_CUT_DEADLINE: Duration = Duration::from_millis(300);
/// The number of disk calls before a power failure or a disk error.
const CALLS: std::ops::Range<u64> = 0..40;
/// Maximum duration of a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_millis(3500);
/// The latency of slow disks and slow links.
const SLOW_MS: std::ops::Range<u64> = 20..400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Isolates one node.
    Isolate,
    /// Partitions the nodes into two halves.
    Halves,
    /// Drops either all incoming or all outgoing traffic of one node.
    OneWay,
    /// Holds one node's traffic, and later delivers it all at once.
    Hold,
    SlowLinks,
    SlowDisk,
    /// Fails one disk call with EIO. After a failed sync, the page cache still shows the lost data.
    DiskError,
    Kill,
    PowerOne,
    PowerAll,
    Stop,
    Transfer,
    Snapshot,
    Flush,
    /// Sets a wall clock to a random skew.
    SetClock,
    NameServer,
}

/// The faults and their weights.
const KINDS: [(Kind, usize); 16] = [
    (Kind::Isolate, 2),
    (Kind::Halves, 1),
    (Kind::OneWay, 2),
    (Kind::Hold, 2),
    (Kind::SlowLinks, 1),
    (Kind::SlowDisk, 2),
    (Kind::DiskError, 2),
    (Kind::Kill, 3),
    (Kind::PowerOne, 2),
    (Kind::PowerAll, 1),
    (Kind::Stop, 1),
    (Kind::Transfer, 2),
    (Kind::Snapshot, 1),
    (Kind::Flush, 1),
    (Kind::SetClock, 2),
    (Kind::NameServer, 1),
];

/// The action that ends a fault.
#[derive(Debug, Clone)]
enum Undo {
    Repair(Vec<(u64, u64)>),
    Release(Vec<(u64, u64)>),
    FastLinks,
    FastDisk(u64),
    /// Cuts the power, if the armed failure has not happened yet.
    PowerOff(u64),
    Start(u64),
    /// Consumes the injected disk error if it is still pending, and restarts the node.
    RepairDisk {
        node: u64,
        call: u64,
    },
}

pub(crate) struct Faults {
    random: StdRng,
    world: World,
    next: Duration,
    active: Vec<(Duration, Undo)>,
}

impl Faults {
    pub(crate) fn new(random: StdRng, world: World) -> Faults {
        // Time for the group to form.
        let next = Duration::from_secs(1);
        Faults { random, world, next, active: Vec::new() }
    }

    /// Ends expired faults, and starts the next one if it is due.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, now: Duration) {
        self.end_due(sim, now);
        if now >= self.next {
            self.next = now + self.draw(PAUSE_MS);
            let kind = *by_weight(&KINDS).choose(&mut self.random).expect("a non-empty list");
            self.begin(kind, sim, now);
        }
    }

    /// Injects faults again after [`Self::heal`], beginning with a cut of these links.
    pub(crate) fn resume(&mut self, sim: &mut Sim<'_>, links: Vec<(u64, u64)>, now: Duration) {
        self.next = now;
        let until = now + self.draw(DURATION_MS);
        self.cut(sim, links, until);
    }

    /// Ends all faults, and starts the nodes that are down.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>) {
        self.next = Duration::MAX;
        // Ending a fault may schedule a restart, so repeat.
        while !self.active.is_empty() {
            self.end_due(sim, Duration::MAX);
        }
        self.note("all faults are healed");
    }

    fn end_due(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let crashed = |undo: &Undo| match undo {
            Undo::PowerOff(node) => self.world.machines.get(*node).disk().crashed(),
            _ => false,
        };
        let due = |(until, undo): &(Duration, Undo)| *until <= now || crashed(undo);
        let (due, rest): (Vec<_>, Vec<_>) = self.active.iter().cloned().partition(due);
        self.active = rest;
        for (_, undo) in due {
            self.end(undo, sim, now);
        }
    }

    fn draw(&mut self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(range))
    }

    fn note(&self, event: impl std::fmt::Display) {
        self.world.journal.note("fault", event);
    }

    fn present(&self) -> Vec<u64> {
        self.world.machines.present().iter().map(|node| node.id).collect()
    }

    /// The running nodes that have no process or disk fault in progress.
    pub(crate) fn free(&self) -> Vec<u64> {
        let ids = self.present().into_iter();
        ids.filter(|id| !self.active.iter().any(|(_, undo)| undo.affects(*id))).collect()
    }

    fn network_is_healthy(&self) -> bool {
        !self
            .active
            .iter()
            .any(|(_, undo)| matches!(undo, Undo::Repair(_) | Undo::Release(_) | Undo::FastLinks))
    }

    fn begin(&mut self, kind: Kind, sim: &mut Sim<'_>, now: Duration) {
        let free = self.free();
        let Some(&target) = free.choose(&mut self.random) else { return };
        let until = now + self.draw(DURATION_MS);
        let others: Vec<u64> = self.present().into_iter().filter(|id| *id != target).collect();
        let is_network_fault = matches!(
            kind,
            Kind::Isolate | Kind::Halves | Kind::OneWay | Kind::Hold | Kind::SlowLinks
        );
        if is_network_fault && !self.network_is_healthy() {
            return;
        }
        self.note(format_args!("{kind:?} {target}"));
        self.world.journal.count("faults");
        match kind {
            Kind::Isolate => {
                let links = others.iter().flat_map(|other| [(target, *other), (*other, target)]);
                self.cut(sim, links.collect(), until);
            }
            Kind::Halves => {
                let mut all = self.present();
                all.shuffle(&mut self.random);
                let (left, right) = all.split_at(all.len() / 2);
                let links =
                    left.iter().flat_map(|a| right.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
                self.cut(sim, links.collect(), until);
            }
            Kind::OneWay => {
                let incoming = self.random.random();
                let link = |other: &u64| if incoming { (*other, target) } else { (target, *other) };
                self.cut(sim, others.iter().map(link).collect(), until);
            }
            Kind::Hold => {
                let links: Vec<(u64, u64)> = others.iter().map(|other| (target, *other)).collect();
                for (a, b) in &links {
                    sim.hold(host(*a), host(*b));
                }
                self.active.push((until, Undo::Release(links)));
            }
            Kind::SlowLinks => {
                sim.set_max_message_latency(self.draw(SLOW_MS));
                self.active.push((until, Undo::FastLinks));
            }
            Kind::SlowDisk => {
                let max_ms = self.random.random_range(SLOW_MS);
                self.world.machines.get(target).set_disk_delay_ms(max_ms);
                self.active.push((until, Undo::FastDisk(target)));
            }
            Kind::DiskError => {
                let node = self.world.machines.get(target);
                let call = node.disk().calls() + self.random.random_range(CALLS);
                node.disk().fail_at(call, DiskFault::Eio);
                node.allow_failure();
                self.active.push((until, Undo::RepairDisk { node: target, call }));
            }
            Kind::Kill => {
                self.crash(target, End::Killed, sim);
                self.active.push((until, Undo::Start(target)));
            }
            Kind::PowerOne => self.arm(target, now),
            Kind::PowerAll => free.iter().for_each(|node| self.arm(*node, now)),
            Kind::Stop => {
                self.world.machines.get(target).request(Request::Stop);
                self.active.push((now + STOP_TIMEOUT, Undo::Start(target)));
            }
            Kind::Transfer => {
                let machines = self.world.machines.present();
                machines.iter().for_each(|node| node.request(Request::Transfer));
            }
            Kind::Snapshot => self.world.machines.get(target).request(Request::Snapshot),
            Kind::Flush => self.world.machines.get(target).request(Request::Flush),
            Kind::SetClock => {
                let to = self.random.random_range(SKEWED_START_MS);
                self.world.machines.get(target).clock.set(to);
            }
            Kind::NameServer => self.world.name_servers.restart(sim, &mut self.random),
        }
    }

    fn cut(&mut self, sim: &mut Sim<'_>, links: Vec<(u64, u64)>, until: Duration) {
        for (from, to) in &links {
            sim.partition_oneway(host(*from), host(*to));
            self.world.cuts.set(*from, *to, true);
        }
        self.active.push((until, Undo::Repair(links)));
    }

    /// Arms a power failure at one of the next disk calls.
    fn arm(&mut self, node: u64, now: Duration) {
        let after = self.random.random_range(CALLS);
        let disk = self.world.machines.get(node).disk();
        disk.fail_at(disk.calls() + after, DiskFault::Crash);
        self.active.push((now + POWER_CUT_DEADLINE, Undo::PowerOff(node)));
    }

    fn crash(&self, node: u64, end: End, sim: &mut Sim<'_>) {
        self.world.machines.get(node).end_run(end);
        sim.crash(host(node));
    }

    fn end(&mut self, undo: Undo, sim: &mut Sim<'_>, now: Duration) {
        match undo {
            Undo::Repair(links) => {
                for (from, to) in links {
                    sim.repair_oneway(host(from), host(to));
                    self.world.cuts.set(from, to, false);
                }
                self.note("the partition is healed");
            }
            Undo::Release(links) => {
                for (a, b) in links {
                    sim.release(host(a), host(b));
                }
                self.note("held messages are released");
            }
            Undo::FastLinks => {
                sim.set_max_message_latency(Duration::from_millis(self.world.plan.latency_ms));
            }
            Undo::FastDisk(node) => self.world.machines.get(node).set_disk_delay_ms(1),
            Undo::PowerOff(node) => {
                let seed = self.random.next_u64();
                self.note(format_args!("node {node} loses power"));
                self.world.journal.count("power cuts");
                self.crash(node, End::PowerCut { seed }, sim);
                let until = now.saturating_add(self.draw(DURATION_MS));
                self.active.push((until, Undo::Start(node)));
            }
            Undo::RepairDisk { node, call } => {
                let disk = self.world.machines.get(node).disk();
                // The node may not have made that many calls.
                while disk.calls() <= call && !disk.crashed() {
                    disk.list().unwrap_or_default();
                }
                self.end(Undo::Start(node), sim, now);
            }
            // It may have learned of its removal in the meantime.
            Undo::Start(node) if self.world.machines.get(node).is_gone() => {}
            Undo::Start(node) => {
                self.note(format_args!("node {node} starts"));
                self.world.machines.get(node).end_run(End::Killed);
                sim.bounce(host(node));
            }
        }
    }
}

impl Undo {
    fn affects(&self, id: u64) -> bool {
        match self {
            Undo::PowerOff(node)
            | Undo::Start(node)
            | Undo::FastDisk(node)
            | Undo::RepairDisk { node, .. } => *node == id,
            Undo::Repair(_) | Undo::Release(_) | Undo::FastLinks => false,
        }
    }
}
