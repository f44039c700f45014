//! The machines of both regions in simulated time, and the properties that hold at every tick.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use raft::{Error, Group, Refusal};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tonic::Status;
use turmoil::Sim;

use super::faults::Interruption;
use super::ledger::Ledger;
use super::machine::{Machine, Process, Region, Settings};
use super::process::Environment;
use super::{Checked, Violated};
use crate::args::Args;
use crate::harness::{chain, take_panic};
use crate::journal::Journal;
use crate::platform::{address, host};

const TICK: Duration = Duration::from_millis(10);
/// Capacity of a link in TCP segments, per direction.
const LINK_CAPACITY: usize = 4096;
/// turmoil never frees the port of a refused connection.
const EPHEMERAL_PORTS: RangeInclusive<u16> = 8000..=u16::MAX;
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A region counts as serving for this long after it has acknowledged a write.
const SERVING_FOR: Duration = Duration::from_secs(1);
/// How long both regions may serve while the link is up.
pub(super) const MEETING_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Cluster {
    pub(super) sim: Sim<'static>,
    pub(super) random: StdRng,
    pub(super) journal: Journal,
    pub(super) ledger: Arc<Ledger>,
    pub(super) environment: Environment,
    /// A spare is listed once it is in use.
    pub(super) machines: Vec<Arc<Machine>>,
    /// The number of machines that each region begins with.
    pub(super) sizes: BTreeMap<Region, u64>,
    pub(super) is_cut: bool,
    /// The number of a machine that reaches no other one.
    pub(super) isolated: Option<u64>,
    /// The number of a machine that stays down until a command needs it, or another one leaves.
    pub(super) away: Option<u64>,
    pub(super) interruption: Option<Interruption>,
    /// The time of the last fault, start or command.
    pub(super) disturbed_at: Duration,
    /// The last time at which the link was cut, or at most one region served.
    undivided_at: Duration,
    dir: PathBuf,
}

impl Cluster {
    pub(super) fn new(args: &Args) -> Cluster {
        let mut random = StdRng::seed_from_u64(args.seed);
        let sizes =
            Region::BOTH.map(|region| (region, if random.random_ratio(1, 3) { 1 } else { 3 }));
        let retained_writes = *[20, 200, 20_000].choose(&mut random).expect("a non-empty list");
        let latency = TICK * random.random_range(1..=4);
        let journal = Journal::default();
        journal.note("plan", format_args!("{sizes:?}, {retained_writes} writes, {latency:?}"));

        let sim = turmoil::Builder::new()
            .rng_seed(args.seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::MAX)
            .max_message_latency(latency)
            .tcp_capacity(LINK_CAPACITY)
            .ephemeral_ports(EPHEMERAL_PORTS)
            .build();

        let mut addresses = Vec::new();
        for (region, size) in sizes {
            let first = *region.numbers().start();
            addresses.extend((first..first + size).chain(region.numbers().last()).map(address));
        }

        let ledger = Arc::new(Ledger::new(journal.clone()));
        let environment = Environment {
            ledger: ledger.clone(),
            cuts: Arc::default(),
            addresses,
            has_region_peers: args.seed.is_multiple_of(3),
            retained_writes,
        };
        Cluster {
            sim,
            random,
            journal,
            ledger,
            environment,
            machines: Vec::new(),
            sizes: sizes.into(),
            is_cut: false,
            isolated: None,
            away: None,
            interruption: None,
            disturbed_at: Duration::ZERO,
            undivided_at: Duration::ZERO,
            dir: args.dir.clone(),
        }
    }

    pub(super) fn add_machine(&mut self, number: u64, settings: Settings) {
        let machine = Arc::new(Machine::new(number, settings, self.dir.join(host(number))));
        self.journal.note(&machine, format_args!("is set up as {settings:?}"));
        self.machines.push(machine.clone());

        let environment = self.environment.clone();
        self.sim.host(host(number), move || environment.clone().run(machine.clone()));
    }

    pub(super) fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    pub(super) fn note(&self, text: impl Display) {
        self.journal.note("operator", text);
    }

    pub(super) fn violated<T>(&self, text: impl Display) -> Checked<T> {
        self.journal.violated(text);
        Err(Violated)
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items.choose(&mut self.random).expect("a non-empty list").clone()
    }

    pub(super) fn machines_in(&self, region: Region) -> Vec<Arc<Machine>> {
        self.machines.iter().filter(|machine| machine.region == region).cloned().collect()
    }

    pub(super) fn leader_in(&self, region: Region) -> Option<Arc<Machine>> {
        self.machines.iter().find(|machine| machine.region == region && machine.leads()).cloned()
    }

    pub(super) fn serves(&self, region: Region) -> bool {
        self.ledger.has_acknowledged_since(region, self.now().saturating_sub(SERVING_FOR))
    }

    /// Whether both regions serve although the link is up.
    pub(super) fn is_divided(&self) -> bool {
        !self.is_cut
            && self.isolated.is_none()
            && self.serves(Region::East)
            && self.serves(Region::West)
    }

    pub(super) fn wait(&mut self, time: Duration) -> Checked {
        self.wait_until(time, |_| false).map(drop)
    }

    pub(super) fn pause(&mut self, range_ms: Range<u64>) -> Checked {
        let time = Duration::from_millis(self.random.random_range(range_ms));
        self.wait(time)
    }

    /// Returns whether the condition came to hold in time.
    pub(super) fn wait_until(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&Cluster) -> bool,
    ) -> Checked<bool> {
        let deadline = self.now() + timeout;
        while !condition(self) {
            if self.now() >= deadline {
                return Ok(false);
            }
            self.tick()?;
        }
        Ok(true)
    }

    /// Runs `call` in the machine's process, and waits for its result.
    pub(super) fn call<T, F>(
        &mut self,
        machine: &Machine,
        call: impl FnOnce(Group<()>) -> F,
    ) -> Checked<Result<T, Status>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let stopped = || Err(Status::cancelled("the replica has stopped; repeat the command"));
        let Process::Running { group, calls, .. } = machine.process().clone() else {
            return Ok(stopped());
        };
        let (respond, mut response) = oneshot::channel();
        drop(calls.send(call(group).map(|result| drop(respond.send(result))).boxed()));

        let deadline = self.now() + CALL_TIMEOUT;
        while self.now() < deadline {
            self.tick()?;
            match response.try_recv() {
                Ok(result) => return Ok(result),
                Err(TryRecvError::Closed) => return Ok(stopped()),
                Err(TryRecvError::Empty) => {}
            }
        }
        self.violated(format_args!("a call to {machine} does not return"))
    }

    fn tick(&mut self) -> Checked {
        let stepped = self.sim.step();
        self.journal.set_now(self.now());
        if let Some(panic) = take_panic() {
            return self.violated(panic);
        }
        if let Err(error) = stepped {
            return self.violated(format_args!("the simulation failed: {error}"));
        }

        self.check_failures()?;
        self.interrupt_if_due();

        if !self.is_divided() {
            self.undivided_at = self.now();
        } else if self.now() >= self.undivided_at + MEETING_TIMEOUT {
            return self.violated("both regions acknowledge writes although the link is up");
        }
        self.journal.violation().map_or(Ok(()), |_| Err(Violated))
    }

    /// A replica with data may stop only because its own history has removed it.
    fn check_failures(&mut self) -> Checked {
        for machine in self.machines.clone() {
            let Process::Failed(error) = machine.process().clone() else { continue };
            self.journal.note(&machine, format_args!("stops: {}", chain(&error)));

            let is_empty = machine.data().held.is_empty();
            let is_justified = match &*error {
                Error::Refused(_) if is_empty => true,
                Error::Refused(Refusal::Removed { node }) => {
                    self.ledger.has_removed(*node, &machine)
                }
                _ => false,
            };
            if !is_justified {
                return self.violated(format_args!("{machine} has stopped: {}", chain(&error)));
            }

            self.end_process(&machine);
            *machine.process() = Process::Refused;
        }
        Ok(())
    }
}
