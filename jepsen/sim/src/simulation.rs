//! One simulation: a phase with faults, a phase without, and a final comparison of all responses
//! with the stored state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker_state::machine::SharedState;
use proto::QueueId;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use turmoil::Sim;

use crate::args::Args;
use crate::clients::TOPIC;
use crate::deliveries::{Deliveries, FIFO_DELIVERIES};
use crate::faults::Faults;
use crate::harness;
use crate::journal::Journal;
use crate::ledger::Ledger;
use crate::machines::Machines;
use crate::name_servers::NameServers;
use crate::node::{Failure, Node, Origin, Request};
use crate::operator::Operator;
use crate::plan::Plan;
use crate::platform::host;
use crate::recorder::Recorder;
use crate::regions::Failover;
use crate::replicas::Replicas;
use crate::startup::start_machine;
use crate::world::World;

const TICK: Duration = Duration::from_millis(1);
/// Timeout for each recovery condition after the faults are healed.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long clients keep running after the group has recovered.
const HEALTHY_PERIOD: Duration = Duration::from_secs(1);
/// Capacity of a link in TCP segments, per direction.
const LINK_CAPACITY: usize = 4096;

/// Seeds that are a multiple of this have standbys.
const STANDBY_SEEDS: u64 = 4;
/// How long the faults go on after the first request for a failover.
const FAILOVER_PERIOD: Duration = Duration::from_secs(5);

struct Run<'a> {
    seed: u64,
    sim: Sim<'a>,
    world: World,
    faults: Faults,
    operator: Operator,
}

/// Runs a seed, prints the result, and returns the exit code.
pub(crate) fn run(args: &Args) -> u8 {
    harness::prepare(args);
    let mut run = Run::new(args);
    run.execute(Duration::from_secs(args.time));
    run.report(args)
}

impl Run<'_> {
    fn new(args: &Args) -> Self {
        let mut random = StdRng::seed_from_u64(args.seed);
        let mut plan = Plan::draw(&mut random);
        if args.seed.is_multiple_of(STANDBY_SEEDS) {
            plan = plan.with_standbys(&mut random);
        }
        let plan = Arc::new(plan);
        let journal = Journal::default();
        journal.note("plan", format_args!("{plan:?}"));
        let world = World {
            plan: plan.clone(),
            ledger: Arc::new(Ledger::new(journal.clone(), plan.all_message_types)),
            deliveries: Arc::new(Deliveries::new("audit", false, journal.clone())),
            ordered: Arc::new(Deliveries::new("ledger", true, journal.clone())),
            replicas: Arc::new(Replicas::new(journal.clone())),
            recorder: Recorder::new(journal.clone()),
            journal,
            cuts: Arc::default(),
            machines: Machines::new(args.dir.clone()),
            name_servers: NameServers::default(),
            closing: Arc::default(),
            quiet: Arc::default(),
        };
        let mut sim = turmoil::Builder::new()
            .rng_seed(args.seed)
            .tick_duration(TICK)
            .simulation_duration(Duration::MAX)
            .min_message_latency(TICK)
            .max_message_latency(Duration::from_millis(plan.latency_ms))
            .tcp_capacity(LINK_CAPACITY)
            .build();
        world.name_servers.start(&mut sim);
        for _ in 0..plan.nodes {
            start_machine(&mut sim, Origin::Bootstrap { nodes: plan.nodes }, &world);
        }
        let operator = Operator::new(&mut random, world.clone());
        let faults = Faults::new(random, world.clone());
        Run { seed: args.seed, sim, world, faults, operator }
    }

    /// One at a time and before any fault, so that each gets the id of its machine.
    fn add_standbys(&mut self) {
        for _ in 0..self.world.plan.standbys {
            let id = start_machine(&mut self.sim, Origin::Standby, &self.world);
            self.wait_until("a standby joins", |run| {
                let group = run.world.machines.get(id).running().and_then(|running| running.group);
                group.is_some_and(|group| group.has_caught_up())
            });
        }
    }

    fn fail_over(&mut self) {
        let now = self.sim.elapsed();
        let mut failover = Failover::new(StdRng::seed_from_u64(self.seed), self.world.clone(), now);
        self.faults.resume(&mut self.sim, failover.links(), now);
        let faults_end = now + FAILOVER_PERIOD;
        while self.sim.elapsed() < faults_end && self.is_valid() {
            let now = self.sim.elapsed();
            self.faults.step(&mut self.sim, now);
            failover.step(now);
            self.tick();
        }
        self.faults.heal(&mut self.sim);
        let deadline = self.sim.elapsed() + RECOVERY_TIMEOUT;
        while self.sim.elapsed() < deadline && self.is_valid() && !failover.has_leader() {
            failover.step(self.sim.elapsed());
            self.tick();
        }
        self.wait_until("the standbys have a leader", |_| failover.has_leader());
        self.wait_until("the old region is superseded", |_| failover.has_settled());
        self.wait_until("the NameServers know the promoted leader", Self::is_leader_registered);
        if self.is_valid() {
            failover.check_nothing_is_gone();
        }
    }

    fn execute(&mut self, time: Duration) {
        self.add_standbys();
        let time = time + self.sim.elapsed();
        while self.sim.elapsed() < time && self.is_valid() {
            let now = self.sim.elapsed();
            self.faults.step(&mut self.sim, now);
            self.operator.step(&mut self.sim, &self.faults, now);
            self.tick();
        }
        if !self.is_valid() {
            return;
        }
        self.faults.heal(&mut self.sim);
        let before = self.world.journal.counted("acknowledged");
        self.wait_until("the group acknowledges a send", |run| {
            run.world.journal.counted("acknowledged") > before
        });
        let before = self.world.journal.counted(FIFO_DELIVERIES);
        self.wait_until("a FIFO consumer receives a message", |run| {
            !run.world.plan.all_message_types || run.world.journal.counted(FIFO_DELIVERIES) > before
        });
        let end = self.sim.elapsed() + HEALTHY_PERIOD;
        while self.sim.elapsed() < end && self.is_valid() {
            self.tick();
        }
        self.world.closing.store(true, Ordering::Relaxed);
        // Check the leader's state: a node that was never added to the group is out of date.
        self.wait_until("all delayed messages are delivered", |run| {
            run.leader_state().is_some_and(|state| state.read().next_timer().is_none())
        });
        self.wait_until("every consumer group has consumed everything", Self::is_consumed);
        self.world.quiet.store(true, Ordering::Relaxed);
        self.wait_until("all replicas converge", Self::has_converged);
        self.wait_until("the NameServers know the leader", Self::is_leader_registered);
        self.wait_until("the final read completes", |run| {
            if run.world.journal.counted("audits") > 0 {
                return true;
            }
            // The audit does nothing on a node that fails its read barrier.
            run.world.machines.present().iter().for_each(|node| node.request(Request::Audit));
            false
        });
        if self.is_valid() {
            let groups = [&self.world.deliveries, &self.world.ordered];
            let groups = groups.map(|group| (group.name, group.fifo));
            self.world.recorder.check(self.seed, TOPIC, self.world.plan.queues, &groups);
        }
        if self.is_valid() && self.world.plan.standbys > 0 {
            self.fail_over();
        }
    }

    fn is_valid(&self) -> bool {
        self.world.journal.violation().is_none()
    }

    fn tick(&mut self) {
        self.world.journal.set_now(self.sim.elapsed());
        if let Err(error) = self.sim.step() {
            self.world.journal.violated(format_args!("the simulation failed: {error}"));
        }
        let machines = self.world.machines.all();
        self.world.replicas.check_invariants(&machines);
        self.world.name_servers.check_invariants(&self.world.replicas);
        for node in &machines {
            // A node whose disk has lost power is expected to fail.
            if let Some(failure) = node.failure().filter(|_| !node.disk().crashed()) {
                self.check_failure(node, &failure);
            }
        }
        if let Some(panic) = harness::take_panic() {
            self.world.journal.violated(panic);
        }
    }

    /// A node may stop on its own only if it is no longer a member, or its disk has failed.
    fn check_failure(&mut self, node: &Node, failure: &Failure) {
        let refusal = failure.refusal.as_ref();
        let is_justified =
            |refusal| node.is_gone() || self.world.replicas.may_stop_for(node.id, refusal);
        if refusal.is_some_and(is_justified) {
            node.remove_permanently();
            self.sim.crash(host(node.id));
            return;
        }
        if node.may_fail() {
            return;
        }
        let violation = format_args!("node {} stopped unexpectedly: {}", node.id, failure.text);
        self.world.journal.violated(violation);
    }

    fn wait_until(&mut self, description: &str, condition: impl Fn(&Self) -> bool) {
        let deadline = self.sim.elapsed() + RECOVERY_TIMEOUT;
        while self.is_valid() && !condition(self) {
            if self.sim.elapsed() >= deadline {
                let journal = &self.world.journal;
                for node in self.world.machines.all() {
                    let group = node.running().and_then(|running| running.group);
                    let status = group.map(|group| group.status());
                    journal.note(format_args!("node {}", node.id), format_args!("{status:?}"));
                }
                journal.violated(format_args!("never happened after healing: {description}"));
            }
            self.tick();
        }
    }

    /// Whether all members agree on the membership and the last index, and have applied their logs.
    fn has_converged(&self) -> bool {
        let mut machines = self.world.machines.present();
        let Some(members) = self.world.replicas.settled_members(&machines) else { return false };
        machines.retain(|node| members.has(node.id));
        let applied = |node: &Arc<Node>| {
            let status = node.running()?.group?.status();
            (status.applied == status.last && status.committed == status.last)
                .then_some(status.last)
        };
        let mut ends = machines.iter().map(applied);
        let first = ends.next().flatten();
        first.is_some() && ends.all(|end| end == first)
    }

    fn leader(&self) -> Option<Arc<Node>> {
        let is_leader = |node: &Arc<Node>| {
            let group = node.running().and_then(|running| running.group);
            group.is_some_and(|group| group.status().role.is_leader())
        };
        self.world.machines.present().into_iter().find(is_leader)
    }

    fn is_leader_registered(&self) -> bool {
        self.leader().is_some_and(|leader| self.world.name_servers.have_leader(leader.id))
    }

    fn leader_state(&self) -> Option<SharedState> {
        self.leader()?.running()?.state
    }

    fn is_consumed(&self) -> bool {
        let Some(state) = self.leader_state() else { return false };
        let state = state.read();
        let topic = TOPIC.parse().expect("a valid name");
        self.world.consuming().all(|deliveries| {
            let group = deliveries.group();
            (0..self.world.plan.queues).all(|queue| {
                let progress = state.progress(&group, &topic, QueueId(queue));
                progress.is_none_or(|progress| progress.committed == progress.max)
            })
        })
    }

    fn report(&self, args: &Args) -> u8 {
        let nodes = self.world.machines.all().len();
        harness::report(args, &self.world.journal, nodes, self.sim.elapsed())
    }
}
