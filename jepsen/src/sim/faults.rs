//! The simulation's nemesis: draws each fault from the seed and the group's current state.

use std::time::Duration;

use commitlog::{Disk as _, Fault as DiskFault};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, RngExt as _};
use turmoil::Sim;

use crate::clocks::SETTINGS_MS;
use crate::node::{End, Order};
use crate::platform::host;
use crate::world::World;

/// Between two faults.
const PAUSE_MS: std::ops::Range<u64> = 50..1200;
const LASTS_MS: std::ops::Range<u64> = 30..3000;
/// A machine that was to lose power while it writes loses it now.
const WRITES_WITHIN: Duration = Duration::from_millis(300);
/// System calls of the log after which a machine may lose power, or a call may fail.
const CALLS: std::ops::Range<u64> = 0..40;
/// A stop in good order takes no longer.
const STOPS_WITHIN: Duration = Duration::from_millis(3500);
/// Of a disk that is slow, and of links that are.
const SLOW_MS: std::ops::Range<u64> = 20..400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// One node is cut off.
    CutOne,
    /// Two halves do not see each other.
    CutHalves,
    /// One node hears the others, and they do not hear it; or the other way round.
    CutOneWay,
    /// What is sent over a link arrives later, all at once.
    Hold,
    SlowLinks,
    SlowDisk,
    /// A call of the log is answered with EIO. Of a sync, the page cache goes on to show what is lost.
    DiskError,
    Kill,
    PowerOne,
    PowerAll,
    Stop,
    Transfer,
    Snapshot,
    Flush,
    /// A wall clock is set, rightly or wrongly.
    SetClock,
    NameServer,
}

/// As often as they are listed.
const KINDS: [Kind; 26] = [
    Kind::CutOne,
    Kind::CutOne,
    Kind::CutHalves,
    Kind::CutOneWay,
    Kind::CutOneWay,
    Kind::Hold,
    Kind::Hold,
    Kind::SlowLinks,
    Kind::SlowDisk,
    Kind::SlowDisk,
    Kind::DiskError,
    Kind::DiskError,
    Kind::Kill,
    Kind::Kill,
    Kind::Kill,
    Kind::PowerOne,
    Kind::PowerOne,
    Kind::PowerAll,
    Kind::Stop,
    Kind::Transfer,
    Kind::Transfer,
    Kind::Snapshot,
    Kind::Flush,
    Kind::SetClock,
    Kind::SetClock,
    Kind::NameServer,
];

/// What ends a fault.
#[derive(Debug, Clone)]
enum Undo {
    Repair(Vec<(u64, u64)>),
    Release(Vec<(u64, u64)>),
    FastLinks,
    FastDisk(u64),
    /// Power fails now, if it has not yet.
    PowerOff(u64),
    Start(u64),
    /// The call that was to fail has failed, and the node starts again.
    GoodDisk {
        node: u64,
        call: u64,
    },
}

pub(crate) struct Faults {
    random: StdRng,
    world: World,
    next: Duration,
    under_way: Vec<(Duration, Undo)>,
}

impl Faults {
    pub(crate) fn new(random: StdRng, world: World) -> Faults {
        // A group has to form first.
        let next = Duration::from_secs(1);
        Faults { random, world, next, under_way: Vec::new() }
    }

    /// Ends what is over, and begins what is due.
    pub(crate) fn step(&mut self, sim: &mut Sim<'_>, now: Duration) {
        self.end_due(sim, now);
        if now >= self.next {
            self.next = now + self.draw(PAUSE_MS);
            let kind = *KINDS.choose(&mut self.random).expect("there are some");
            self.begin(kind, sim, now);
        }
    }

    /// Ends everything, and starts whatever is down.
    pub(crate) fn heal(&mut self, sim: &mut Sim<'_>) {
        self.next = Duration::MAX;
        // What ends a fault may begin a pause before the next start.
        while !self.under_way.is_empty() {
            self.end_due(sim, Duration::MAX);
        }
        self.note("everything is healed");
    }

    fn end_due(&mut self, sim: &mut Sim<'_>, now: Duration) {
        let crashed = |undo: &Undo| match undo {
            Undo::PowerOff(node) => self.world.machines.get(*node).disk().crashed(),
            _ => false,
        };
        let over = |(until, undo): &(Duration, Undo)| *until <= now || crashed(undo);
        let (over, left): (Vec<_>, Vec<_>) = self.under_way.iter().cloned().partition(over);
        self.under_way = left;
        for (_, undo) in over {
            self.end(undo, sim, now);
        }
    }

    fn draw(&mut self, range: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(range))
    }

    fn note(&self, what: impl std::fmt::Display) {
        self.world.journal.note("fault", what);
    }

    fn present(&self) -> Vec<u64> {
        self.world.machines.present().iter().map(|node| node.id).collect()
    }

    /// Nodes that run and that nothing is being done to.
    pub(crate) fn free(&self) -> Vec<u64> {
        let ids = self.present().into_iter();
        ids.filter(|id| !self.under_way.iter().any(|(_, undo)| undo.is_about(*id))).collect()
    }

    fn links_are_free(&self) -> bool {
        !self
            .under_way
            .iter()
            .any(|(_, undo)| matches!(undo, Undo::Repair(_) | Undo::Release(_) | Undo::FastLinks))
    }

    fn begin(&mut self, kind: Kind, sim: &mut Sim<'_>, now: Duration) {
        let free = self.free();
        let Some(&one) = free.choose(&mut self.random) else { return };
        let until = now + self.draw(LASTS_MS);
        let others: Vec<u64> = self.present().into_iter().filter(|id| *id != one).collect();
        let linked = matches!(
            kind,
            Kind::CutOne | Kind::CutHalves | Kind::CutOneWay | Kind::Hold | Kind::SlowLinks
        );
        if linked && !self.links_are_free() {
            return;
        }
        self.note(format_args!("{kind:?} {one}"));
        self.world.journal.count("faults");
        match kind {
            Kind::CutOne => {
                let links = others.iter().flat_map(|other| [(one, *other), (*other, one)]);
                self.cut(sim, links.collect(), until);
            }
            Kind::CutHalves => {
                let mut all = self.present();
                all.shuffle(&mut self.random);
                let (left, right) = all.split_at(all.len() / 2);
                let links =
                    left.iter().flat_map(|a| right.iter().flat_map(move |b| [(*a, *b), (*b, *a)]));
                self.cut(sim, links.collect(), until);
            }
            Kind::CutOneWay => {
                let deaf = self.random.random();
                let link = |other: &u64| if deaf { (*other, one) } else { (one, *other) };
                self.cut(sim, others.iter().map(link).collect(), until);
            }
            Kind::Hold => {
                let links: Vec<(u64, u64)> = others.iter().map(|other| (one, *other)).collect();
                for (a, b) in &links {
                    sim.hold(host(*a), host(*b));
                }
                self.under_way.push((until, Undo::Release(links)));
            }
            Kind::SlowLinks => {
                sim.set_max_message_latency(self.draw(SLOW_MS));
                self.under_way.push((until, Undo::FastLinks));
            }
            Kind::SlowDisk => {
                let most = self.random.random_range(SLOW_MS);
                self.world.machines.get(one).set_disk_delay_ms(most);
                self.under_way.push((until, Undo::FastDisk(one)));
            }
            Kind::DiskError => {
                let node = self.world.machines.get(one);
                let call = node.disk().calls() + self.random.random_range(CALLS);
                node.disk().fail_at(call, DiskFault::Eio);
                node.may_stop();
                self.under_way.push((until, Undo::GoodDisk { node: one, call }));
            }
            Kind::Kill => {
                self.down(one, End::Killed, sim);
                self.under_way.push((until, Undo::Start(one)));
            }
            Kind::PowerOne => self.arm(one, now),
            Kind::PowerAll => free.iter().for_each(|node| self.arm(*node, now)),
            Kind::Stop => {
                self.world.machines.get(one).order(Order::Stop);
                self.under_way.push((now + STOPS_WITHIN, Undo::Start(one)));
            }
            Kind::Transfer => {
                let machines = self.world.machines.present();
                machines.iter().for_each(|node| node.order(Order::Transfer));
            }
            Kind::Snapshot => self.world.machines.get(one).order(Order::Snapshot),
            Kind::Flush => self.world.machines.get(one).order(Order::Flush),
            Kind::SetClock => {
                let to = self.random.random_range(SETTINGS_MS);
                self.world.machines.get(one).clock.set(to);
            }
            Kind::NameServer => self.world.name_servers.restart(sim, &mut self.random),
        }
    }

    fn cut(&mut self, sim: &mut Sim<'_>, links: Vec<(u64, u64)>, until: Duration) {
        for (from, to) in &links {
            sim.partition_oneway(host(*from), host(*to));
            self.world.cuts.set(*from, *to, true);
        }
        self.under_way.push((until, Undo::Repair(links)));
    }

    /// Power fails at one of the next system calls of the log.
    fn arm(&mut self, node: u64, now: Duration) {
        let after = self.random.random_range(CALLS);
        let disk = self.world.machines.get(node).disk();
        disk.fail_at(disk.calls() + after, DiskFault::Crash);
        self.under_way.push((now + WRITES_WITHIN, Undo::PowerOff(node)));
    }

    fn down(&self, node: u64, end: End, sim: &mut Sim<'_>) {
        self.world.machines.get(node).ends(end);
        sim.crash(host(node));
    }

    fn end(&mut self, undo: Undo, sim: &mut Sim<'_>, now: Duration) {
        match undo {
            Undo::Repair(links) => {
                for (from, to) in links {
                    sim.repair_oneway(host(from), host(to));
                    self.world.cuts.set(from, to, false);
                }
                self.note("links are whole again");
            }
            Undo::Release(links) => {
                for (a, b) in links {
                    sim.release(host(a), host(b));
                }
                self.note("links let go of what they held");
            }
            Undo::FastLinks => {
                sim.set_max_message_latency(Duration::from_millis(self.world.plan.latency_ms));
            }
            Undo::FastDisk(node) => self.world.machines.get(node).set_disk_delay_ms(1),
            Undo::PowerOff(node) => {
                let seed = self.random.next_u64();
                self.note(format_args!("node {node} loses power"));
                self.world.journal.count("power cuts");
                self.down(node, End::PowerCut { seed }, sim);
                let until = now.saturating_add(self.draw(LASTS_MS));
                self.under_way.push((until, Undo::Start(node)));
            }
            Undo::GoodDisk { node, call } => {
                let disk = self.world.machines.get(node).disk();
                // Nobody may have called so often.
                while disk.calls() <= call && !disk.crashed() {
                    disk.list().unwrap_or_default();
                }
                self.end(Undo::Start(node), sim, now);
            }
            // It may have been removed meanwhile, and have heard of it.
            Undo::Start(node) if self.world.machines.get(node).is_gone() => {}
            Undo::Start(node) => {
                self.note(format_args!("node {node} starts"));
                self.world.machines.get(node).ends(End::Killed);
                sim.bounce(host(node));
            }
        }
    }
}

impl Undo {
    fn is_about(&self, id: u64) -> bool {
        match self {
            Undo::PowerOff(node)
            | Undo::Start(node)
            | Undo::FastDisk(node)
            | Undo::GoodDisk { node, .. } => *node == id,
            Undo::Repair(_) | Undo::Release(_) | Undo::FastLinks => false,
        }
    }
}
