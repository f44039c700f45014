//! Faults of machines and of the link, also in the middle of a command.

use std::sync::Arc;
use std::time::Duration;

use commitlog::Loss;
use rand::RngExt as _;

use super::cluster::Cluster;
use super::machine::{Machine, Outline, Process, Region};
use crate::platform::host;

/// A command takes about this long from its first effect to its last.
const INTERRUPTION_WINDOW_MS: u64 = 200;

/// A fault that strikes shortly after a command has had its first effect on a machine.
pub(super) struct Interruption {
    machine: Arc<Machine>,
    before: Option<Outline>,
    due: Option<Duration>,
}

#[derive(Debug, Clone, Copy)]
enum Victim {
    Link,
    Asked,
    LinksOfAsked,
    AnyMachine,
    Region(Region),
}

impl Cluster {
    pub(super) fn set_cut(&mut self, is_cut: bool) {
        if self.is_cut == is_cut {
            return;
        }
        self.journal.note("link", if is_cut { "is cut" } else { "is up" });
        self.is_cut = is_cut;
        self.update_links();
    }

    /// Cuts one machine off from all others, or ends that.
    pub(super) fn isolate(&mut self, number: Option<u64>) {
        if self.isolated != number {
            self.journal.note("isolated machine", format_args!("{number:?}"));
            self.isolated = number;
            self.update_links();
        }
    }

    fn update_links(&mut self) {
        self.disturbed_at = self.now();
        for (position, one) in self.machines.iter().enumerate() {
            for other in &self.machines[..position] {
                let is_isolated = [Some(one.number), Some(other.number)].contains(&self.isolated);
                let is_cut = is_isolated || self.is_cut && one.region != other.region;

                self.environment.cuts.set(one.number, other.number, is_cut);
                if is_cut {
                    self.sim.partition(host(one.number), host(other.number));
                } else {
                    self.sim.repair(host(one.number), host(other.number));
                }
            }
        }
    }

    pub(super) fn end_process(&mut self, machine: &Machine) {
        *machine.process() = Process::Down;
        self.sim.crash(host(machine.number));
        machine.data().lose_unflushed_state();
        self.disturbed_at = self.now();
    }

    /// Kills the process, or cuts the machine's power.
    pub(super) fn stop(&mut self, machine: &Machine) {
        if machine.is_down() {
            return;
        }

        // The disk is replaced first, so that the cleanup of the tasks cannot write to it.
        if self.random.random() {
            self.journal.note(machine, "loses power");
            let mut data = machine.data();
            data.disk = data.disk.after_crash(Loss::Random { seed: self.random.random() });
            data.boot += 1;
        } else {
            self.journal.note(machine, "is killed");
        }
        self.end_process(machine);
    }

    pub(super) fn stop_region(&mut self, region: Region) {
        for machine in self.machines_in(region) {
            self.stop(&machine);
        }
    }

    /// Does nothing if the machine runs, or is away.
    pub(super) fn start(&mut self, machine: &Machine) {
        if machine.is_down() && self.away != Some(machine.number) {
            self.journal.note(machine, "starts");
            *machine.process() = Process::Starting;
            self.sim.bounce(host(machine.number));
            self.disturbed_at = self.now();
        }
    }

    pub(super) fn start_region(&mut self, region: Region) {
        for machine in self.machines_in(region) {
            self.start(&machine);
        }
    }

    /// Restarts the machine with an empty disk. The writes that only it had are given up.
    pub(super) fn wipe(&mut self, machine: &Machine) {
        self.journal.note(machine, "is wiped");
        self.journal.count("wipes");
        self.end_process(machine);

        let mut only_here = std::mem::take(&mut machine.data().held);
        for other in &self.machines {
            only_here = &only_here - &other.data().held;
        }
        self.ledger.account_for(only_here);

        machine.erase();
        self.start(machine);
    }

    pub(super) fn plan_interruption(&mut self, machine: Arc<Machine>) {
        self.interruption = Some(Interruption { before: machine.outline(), machine, due: None });
    }

    pub(super) fn interrupt_if_due(&mut self) {
        let Some(mut interruption) = self.interruption.take() else { return };
        if interruption.due.is_none() && interruption.machine.outline() != interruption.before {
            let delay = Duration::from_millis(self.random.random_range(0..INTERRUPTION_WINDOW_MS));
            // Short delays are likelier, since a switch is over within a few round trips.
            interruption.due = Some(self.now() + delay.mul_f64(self.random.random()));
        }
        if interruption.due.is_none_or(|due| self.now() < due) {
            self.interruption = Some(interruption);
            return;
        }

        self.journal.count("interruptions");
        let [east, west] = Region::BOTH.map(Victim::Region);
        let victims =
            [Victim::Link, Victim::Asked, Victim::LinksOfAsked, Victim::AnyMachine, east, west];
        match self.pick(&victims) {
            Victim::LinksOfAsked => self.isolate(Some(interruption.machine.number)),
            Victim::Link => self.set_cut(!self.is_cut),
            Victim::Asked => self.stop(&interruption.machine),
            Victim::AnyMachine => {
                let machine = self.pick(&self.machines.clone());
                self.stop(&machine);
            }
            Victim::Region(region) => self.stop_region(region),
        }
    }
}
