//! Draws a history. Each step has a few random events, and then one action of the operator.

use proto::standby_rpc::Standing;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::Checked;
use super::cluster::{Cluster, MEETING_TIMEOUT};
use super::commands::{Command, Verb};
use super::machine::{Machine, Region, Settings};

const MAX_EVENTS_PER_STEP: usize = 3;

#[derive(Debug, Clone, Copy)]
enum Event {
    Cut,
    Mend,
    Isolate,
    Stop,
    Start,
    StopRegion,
    StartRegion,
    /// A machine stops for many steps, and the one that did so before returns.
    Leave,
    Wipe,
    /// The clients of a region stop writing.
    Idle,
}

const EVENTS: [(Event, u32); 10] = [
    (Event::Isolate, 1),
    (Event::Cut, 4),
    (Event::Mend, 3),
    (Event::Stop, 3),
    (Event::Start, 3),
    (Event::StopRegion, 2),
    (Event::StartRegion, 4),
    (Event::Leave, 2),
    (Event::Wipe, 2),
    (Event::Idle, 1),
];

#[derive(Debug, Clone, Copy)]
enum Action {
    /// Issues a command, and follows the advice until the region serves.
    Insist,
    /// Issues a command once, perhaps with a fault in its middle, and ignores the result.
    Try,
    /// Two operators issue commands at the same time.
    Race,
    ChangeMembers,
    RemoveStandbys,
    Rejoin,
    Repair,
    AddSpare,
    AbandonFailover,
    Compete,
}

const ACTIONS: [(Action, u32); 10] = [
    (Action::Insist, 6),
    (Action::Try, 8),
    (Action::Race, 2),
    (Action::ChangeMembers, 4),
    (Action::RemoveStandbys, 1),
    (Action::Rejoin, 2),
    (Action::Repair, 5),
    (Action::AddSpare, 1),
    (Action::AbandonFailover, 1),
    (Action::Compete, 1),
];

impl Cluster {
    pub(super) fn write_history(&mut self, steps: u64) -> Checked {
        self.set_up()?;
        let events = self.vary(&EVENTS);
        let actions = self.vary(&ACTIONS);

        for _ in 0..steps {
            for _ in 0..self.random.random_range(0..=MAX_EVENTS_PER_STEP) {
                self.random_event(&events);
                self.pause(0..1500)?;
            }
            self.random_action(&actions)?;
            self.interruption = None;

            // The next cut must not hide that both regions go on serving.
            self.wait_until(MEETING_TIMEOUT, |cluster| !cluster.is_divided())?;
        }

        self.check_writes()
    }

    fn set_up(&mut self) -> Checked {
        for (region, size) in self.sizes.clone() {
            let is_first = region == Region::East;
            let settings =
                if is_first { Settings::Founder { peers: size } } else { Settings::Standby };
            let first = *region.numbers().start();
            for number in first..first + size {
                self.add_machine(number, settings);
            }
        }
        self.repair().map(drop)
    }

    /// Each seed has its own weights, so that some histories go on for long without a repair.
    fn vary<T: Copy>(&mut self, items: &[(T, u32)]) -> Vec<(T, u32)> {
        items.iter().map(|(item, weight)| (*item, weight * self.pick(&[1, 4, 12]))).collect()
    }

    fn by_weight<T: Copy>(&mut self, items: &[(T, u32)]) -> T {
        items.choose_weighted(&mut self.random, |item| item.1).expect("positive weights").0
    }

    fn random_event(&mut self, events: &[(Event, u32)]) {
        let machine = self.pick(&self.machines.clone());
        let region = self.pick(&Region::BOTH);
        match self.by_weight(events) {
            Event::Cut => self.set_cut(true),
            Event::Mend => self.set_cut(false),
            Event::Isolate => self.isolate(Some(machine.number)),
            Event::Stop => self.stop(&machine),
            Event::Start => self.start(&machine),
            Event::StopRegion => self.stop_region(region),
            Event::StartRegion => self.start_region(region),
            Event::Leave => {
                self.journal.note(&machine, "stays away");
                self.stop(&machine);
                self.away = Some(machine.number);
            }
            Event::Wipe if self.can_spare(&machine) => self.wipe(&machine),
            Event::Wipe => {}
            Event::Idle => {
                self.journal.note("clients", format_args!("leave {region:?}"));
                self.ledger.set_idle(Some(region));
            }
        }
    }

    /// Whether most machines of some region have data without this one. A history that needs a
    /// restore tests nothing from then on.
    fn can_spare(&self, wiped: &Machine) -> bool {
        Region::BOTH.into_iter().any(|region| {
            let machines = self.machines_in(region);
            let others = machines.iter().filter(|machine| machine.number != wiped.number);
            2 * others.filter(|machine| machine.replica().is_complete).count() > machines.len()
        })
    }

    fn random_command(&mut self) -> Command {
        let verb = self.by_weight(&[(Verb::Promote, 2), (Verb::Switch, 2), (Verb::Resume, 1)]);
        let mut region = self.pick(&Region::BOTH);
        if verb != Verb::Resume && self.serves(region) && self.random.random_ratio(4, 5) {
            region = region.other();
        }
        Command { force: self.random.random(), ..Command::new(verb, region) }
    }

    fn random_action(&mut self, actions: &[(Action, u32)]) -> Checked {
        let command = self.random_command();
        let region = self.pick(&Region::BOTH);
        let leader = self.leader_in(region).or_else(|| self.leader_in(region.other()));
        let action = self.by_weight(actions);
        self.journal.note("step", format_args!("{action:?}"));

        match action {
            Action::Insist => self.insist(command).map(drop),
            Action::Try => {
                if let Some(asked) = self.replica_to_ask(command)
                    && self.random.random_ratio(3, 4)
                {
                    self.plan_interruption(asked);
                }
                self.issue(command).map(drop)
            }
            Action::Race => {
                let other = self.random_command();
                self.issue_in_background(other)?;
                self.pause(0..100)?;
                drop(self.issue(command)?);
                self.disturbed_at = self.now();
                self.pause(0..3000)
            }
            Action::ChangeMembers => {
                let Some(leader) = leader else { return Ok(()) };
                if self.random.random_ratio(1, 3) {
                    self.plan_interruption(leader.clone());
                }
                self.change_at_random(&leader)
            }
            Action::RemoveStandbys => leader.map_or(Ok(()), |leader| self.remove_standbys(&leader)),
            Action::Rejoin => self.rejoin(region).map(drop),
            Action::Repair => self.repair().map(drop),
            Action::AddSpare => self.add_spare(region),
            Action::AbandonFailover => self.abandon_failover(),
            Action::Compete => self.compete(),
        }
    }

    fn add_spare(&mut self, region: Region) -> Checked {
        let number = *region.numbers().end();
        if self.machines.iter().any(|machine| machine.number == number) {
            return Ok(());
        }

        let Some(leader) = self.repair()? else { return Ok(()) };
        let is_standby = leader.region != region || self.environment.has_region_peers;
        let settings = if is_standby { Settings::Standby } else { Settings::Joiner };
        self.add_machine(number, settings);
        self.repair().map(drop)
    }

    /// Cuts the link between two healthy regions, and promotes the standby. Returns its region.
    fn divide(&mut self) -> Checked<Option<Region>> {
        let Some(promoted) = self.cut_off_standby()? else { return Ok(None) };
        Ok(self.insist(Command::new(Verb::Promote, promoted))?.then_some(promoted))
    }

    fn cut_off_standby(&mut self) -> Checked<Option<Region>> {
        self.away = None;
        let Some(leader) = self.repair()? else { return Ok(None) };

        self.set_cut(true);
        if self.random.random_ratio(1, 3) {
            self.remove_standbys(&leader)?;
        }
        Ok(Some(leader.region.other()))
    }

    /// A promoted region that was stopped unused must not take over from one that went on serving.
    fn abandon_failover(&mut self) -> Checked {
        let Some(promoted) = self.cut_off_standby()? else { return Ok(()) };
        if !self.promote_unused(promoted)? {
            return Ok(());
        }

        self.pause(0..2000)?;
        self.stop_region(promoted);
        if self.random.random() {
            self.stop_region(promoted.other());
            self.start_region(promoted.other());
        }
        self.pause(6000..15_000)?;
        self.expect_service(promoted.other())?;
        if self.random.random_ratio(1, 3) {
            self.insist(Command::new(Verb::Resume, promoted.other()))?;
        }

        let started_at = self.now();
        self.set_cut(false);
        for machine in self.machines_in(promoted) {
            self.pause(0..1000)?;
            self.start(&machine);
        }
        self.expect_winner(promoted.other())?;
        if self.ledger.has_acknowledged_since(promoted, started_at) {
            return self
                .violated("a promoted region that was stopped unused has acknowledged a write");
        }

        self.journal.count("abandoned failovers");
        Ok(())
    }

    /// Both regions serve behind a cut. When they meet, the one with the later command must win.
    fn compete(&mut self) -> Checked {
        let Some(mut latest) = self.divide()? else { return Ok(()) };
        for _ in 0..self.random.random_range(0..=2) {
            latest = self.pick(&Region::BOTH);
            self.insist(Command::new(Verb::Resume, latest))?;
        }

        self.pause(0..3000)?;
        if self.random.random() {
            self.stop_region(latest);
            self.pause(0..15_000)?;
            self.start_region(latest);
        }

        self.set_cut(false);
        self.expect_winner(latest)
    }

    fn expect_winner(&mut self, winner: Region) -> Checked {
        let losers = self.machines_in(winner.other());
        let have_lost = |_: &Cluster| {
            losers.iter().all(|machine| machine.standing() == Some(Standing::Superseded))
        };
        if !self.wait_until(2 * MEETING_TIMEOUT, have_lost)? {
            return self.violated(format_args!("{:?} is not superseded", winner.other()));
        }
        self.expect_service(winner)
    }

    /// Every acknowledged write must be in the final history, or accounted for.
    fn check_writes(&mut self) -> Checked {
        self.away = None;
        if let Some(leader) = self.repair()? {
            self.ledger.account_for(leader.data().state.writes.iter().map(|write| write.id));
        } else {
            self.journal.count("restores needed");
            for machine in &self.machines {
                self.ledger.account_for(machine.data().held.iter().copied());
            }
        }

        let missing = self.ledger.missing();
        let Some(first) = missing.first() else { return Ok(()) };
        let count = missing.len();
        self.violated(format_args!("{count} acknowledged writes are gone, the first of {first:?}"))
    }
}
