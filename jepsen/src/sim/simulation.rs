//! One simulation: a phase with faults, a phase without, and a final comparison of all responses
//! with the stored state.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker::state::SharedState;
use jepsen::exit::{HARNESS, INVALID, UNKNOWN, VALID};
use proto::QueueId;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use turmoil::Sim;

use crate::args::Args;
use crate::clients::TOPIC;
use crate::deliveries::{Deliveries, IN_ORDER};
use crate::faults::Faults;
use crate::journal::Journal;
use crate::ledger::Ledger;
use crate::machines::Machines;
use crate::name_servers::NameServers;
use crate::node::{Failure, Node, Order, Origin};
use crate::operator::Operator;
use crate::plan::Plan;
use crate::platform::host;
use crate::recorder::Recorder;
use crate::replicas::Replicas;
use crate::startup::start_machine;
use crate::world::World;

const TICK: Duration = Duration::from_millis(1);
/// How soon a group without faults has to serve again, and then to agree.
const RECOVERS_WITHIN: Duration = Duration::from_secs(30);
/// How long clients go on once it serves.
const SERVES_FOR: Duration = Duration::from_secs(1);
/// Segments that a link may hold in each direction.
const IN_FLIGHT: usize = 4096;
/// Lines of the journal that are shown of a run that went wrong.
const SHOWN: usize = 30;
/// With fewer acknowledged messages a run shows nothing.
const ENOUGH: u64 = 100;

static PANIC: Mutex<Option<String>> = Mutex::new(None);

struct Run<'a> {
    seed: u64,
    sim: Sim<'a>,
    world: World,
    faults: Faults,
    operator: Operator,
}

/// Runs a seed, says what came of it, and returns the exit code.
pub(crate) fn run(args: &Args) -> u8 {
    std::panic::set_hook(Box::new(|panic| {
        let mut first = PANIC.lock().expect("this does not panic");
        first.get_or_insert_with(|| panic.to_string().replace('\n', " "));
    }));
    if let Some(bug) = args.bug {
        bug.inject();
    }
    let mut run = Run::new(args);
    run.go(Duration::from_secs(args.time));
    run.conclude(args)
}

impl Run<'_> {
    fn new(args: &Args) -> Self {
        let mut random = StdRng::seed_from_u64(args.seed);
        let plan = Arc::new(Plan::draw(&mut random));
        let journal = Journal::default();
        journal.note("plan", format_args!("{plan:?}"));
        let world = World {
            plan: plan.clone(),
            ledger: Arc::new(Ledger::new(journal.clone(), plan.promises)),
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
            .tcp_capacity(IN_FLIGHT)
            .build();
        world.name_servers.set_up(&mut sim);
        for _ in 0..plan.nodes {
            start_machine(&mut sim, Origin::Founds { nodes: plan.nodes }, &world);
        }
        let operator = Operator::new(&mut random, world.clone());
        let faults = Faults::new(random, world.clone());
        Run { seed: args.seed, sim, world, faults, operator }
    }

    fn go(&mut self, time: Duration) {
        while self.sim.elapsed() < time && self.goes_on() {
            let now = self.sim.elapsed();
            self.faults.step(&mut self.sim, now);
            self.operator.step(&mut self.sim, &self.faults, now);
            self.tick();
        }
        if !self.goes_on() {
            return;
        }
        self.faults.heal(&mut self.sim);
        let before = self.world.journal.counted("acknowledged");
        self.until("the group serves again", |run| {
            run.world.journal.counted("acknowledged") > before
        });
        let before = self.world.journal.counted(IN_ORDER);
        self.until("somebody consumes in order", |run| {
            !run.world.plan.promises || run.world.journal.counted(IN_ORDER) > before
        });
        let end = self.sim.elapsed() + SERVES_FOR;
        while self.sim.elapsed() < end && self.goes_on() {
            self.tick();
        }
        self.world.closing.store(true, Ordering::Relaxed);
        // By the word of who leads: a machine that was never let in has what it had.
        self.until("whatever was delayed is delivered", |run| {
            run.state().is_some_and(|state| state.read().next_timer().is_none())
        });
        self.until("every consumer group has consumed everything", Self::is_consumed);
        self.world.quiet.store(true, Ordering::Relaxed);
        self.until("all replicas have applied the same", Self::agrees);
        self.until("NameServers know who leads", Self::is_known);
        self.until("everything was read", |run| {
            if run.world.journal.counted("audits") > 0 {
                return true;
            }
            // Whoever does not lead just says so.
            run.world.machines.present().iter().for_each(|node| node.order(Order::Audit));
            false
        });
        if self.goes_on() {
            let groups = [&self.world.deliveries, &self.world.ordered];
            let groups = groups.map(|group| (group.name, group.keeps_order));
            self.world.recorder.judge(self.seed, TOPIC, self.world.plan.queues, &groups);
        }
    }

    fn goes_on(&self) -> bool {
        self.world.journal.violation().is_none()
    }

    fn tick(&mut self) {
        self.world.journal.set_now(self.sim.elapsed());
        if let Err(error) = self.sim.step() {
            self.world.journal.violated(format_args!("the simulation stops: {error}"));
        }
        let machines = self.world.machines.all();
        self.world.replicas.look(&machines);
        self.world.name_servers.look(&self.world.replicas);
        for node in &machines {
            // A disk without power answers nothing, and a node cannot go on without it.
            if let Some(failure) = node.failure().filter(|_| !node.disk().crashed()) {
                self.judge(node, &failure);
            }
        }
        if let Some(panic) = PANIC.lock().expect("nobody panics with it").take() {
            self.world.journal.violated(panic);
        }
    }

    /// A node stops by itself only if it is not to take part any more, or if its disk fails.
    fn judge(&mut self, node: &Node, failure: &Failure) {
        let refusal = failure.refusal.as_ref();
        let is_right = |refusal| node.is_gone() || self.world.replicas.is_over(node.id, refusal);
        if refusal.is_some_and(is_right) {
            node.goes();
            self.sim.crash(host(node.id));
            return;
        }
        if node.has_reason_to_stop() {
            return;
        }
        let what = format_args!("node {} has stopped: {}", node.id, failure.text);
        self.world.journal.violated(what);
    }

    fn until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let deadline = self.sim.elapsed() + RECOVERS_WITHIN;
        while self.goes_on() && !condition(self) {
            if self.sim.elapsed() >= deadline {
                for node in self.world.machines.all() {
                    let group = node.running().and_then(|running| running.group);
                    let status = group.map(|group| group.status());
                    self.world
                        .journal
                        .note(format_args!("node {}", node.id), format_args!("{status:?}"));
                }
                self.world.journal.violated(format_args!("never happened without faults: {what}"));
            }
            self.tick();
        }
    }

    /// All members are of one mind about who they are, their logs end alike, and all is applied.
    fn agrees(&self) -> bool {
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
        let leads = |node: &Arc<Node>| {
            let group = node.running().and_then(|running| running.group);
            group.is_some_and(|group| group.status().role.is_leader())
        };
        self.world.machines.present().into_iter().find(leads)
    }

    fn is_known(&self) -> bool {
        self.leader().is_some_and(|leader| self.world.name_servers.know(leader.id))
    }

    /// That of who leads.
    fn state(&self) -> Option<SharedState> {
        self.leader()?.running()?.state
    }

    fn is_consumed(&self) -> bool {
        let Some(state) = self.state() else { return false };
        let (state, topic) = (state.read(), TOPIC.parse().expect("a valid name"));
        self.world.consuming().all(|deliveries| {
            let group = deliveries.group();
            (0..self.world.plan.queues).all(|queue| {
                let progress = state.progress(&group, &topic, QueueId(queue));
                progress.is_none_or(|progress| progress.committed == progress.max)
            })
        })
    }

    fn conclude(&self, args: &Args) -> u8 {
        let journal = &self.world.journal;
        // Two runs that drew alike go on alike.
        journal.note("end", format_args!("the next random number is {}", rand::random::<u64>()));
        let text = journal.text();
        if let Some(path) = &args.journal
            && let Err(error) = std::fs::write(path, &text)
        {
            println!("seed {}: {}: {error}", args.seed, path.display());
            return HARNESS;
        }
        let (seed, seconds) = (args.seed, self.sim.elapsed().as_secs_f64());
        let (nodes, summary) = (self.world.machines.all().len(), journal.summary());
        let fingerprint = journal.fingerprint();
        let about = format!("{nodes} nodes, {seconds:.1} s, {summary}, journal {fingerprint:016x}");
        let Some(violation) = journal.violation() else {
            let enough = journal.counted("acknowledged") >= ENOUGH;
            let (word, code) = if enough { ("valid", VALID) } else { ("unknown", UNKNOWN) };
            println!("seed {seed}: {word}: {about}");
            return code;
        };
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[lines.len().saturating_sub(SHOWN)..] {
            println!("  {line}");
        }
        println!("seed {seed}: INVALID: {violation} ({about})");
        INVALID
    }
}
