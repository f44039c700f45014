//! One run, from setup to verdict.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::clock::wall_now;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;

use super::calibration::calibrate;
use super::drain::FinalPhase;
use super::metrics::measure;
use super::progress::Progress;
use super::transaction_checks::{CONCURRENT_CHECKS, respond_to_checks};
use super::worker::{Stage, Worker};
use super::workloads::{INVISIBLE_MS, Pace, RunParams, WorkloadSpec, crowds};
use super::{Monitor, Options, Protocol, Recorder, programs, scratch, setup, store, tier};
use crate::client::{Remoting, RemotingState, SharedState, Wire, listen};
use crate::db::{Cluster, ClusterConfig, Memory};
use crate::generator::DUE_WITHIN;
use crate::history::{Call, Key, Limits, MinCoverage, Observation, Plan, Workload};
use crate::nemesis::{
    self, ActiveDelays, BACKLOG_SETTINGS, Class, ClockFiles, EffectCounters, Need, RETENTION,
    Scenario, ScenarioQueries, Schedule, Step, Target, Tools,
};
use crate::net::{Rules, Switch};

/// The nodes' subnet, visible only to this run.
const NETWORK: [u8; 3] = [10, 77, 0];
const NAMESERVERS: u8 = 2;
/// Simulated client machines. Clients share their machine's connections: one connection per client
/// would cost a fifth of the CPU time.
const MACHINES: usize = 2;
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before the first transaction check, and the interval between checks.
const TRANSACTION_TIMEOUT_MS: u64 = 1_000;
const CHECK_INTERVAL_MS: u64 = 2_000;
/// The minimum number of successful operations of each frequent kind, and of each rare kind.
const MIN_OPERATIONS: u64 = 20;
const MIN_RARE_OPERATIONS: u64 = 5;

/// The minimum number of reads at a partitioned leader in the `stale-leader` scenario.
const MIN_STALE_READS: u64 = 20;

/// Process numbers reserved after the clients': first for the final reads, then for transaction
/// check responders, then for scenarios' queries.
const RESERVED_PROCESSES: u64 = 10_000;
const RESPONDER_PROCESSES: u64 = 8_000;
const SCENARIO_PROCESSES: u64 = 9_000;

/// Executes a run and returns its directory. An error is a harness failure.
pub async fn run(options: &Options, run: &str, command: &str) -> Result<PathBuf> {
    let seed = options.seed.context("no seed was chosen")?;
    let dir = store::directory(&options.store, &options.workload, &options.nemesis, seed)?;
    println!("{}: {} under {}, seed {seed}", dir.display(), options.workload, options.nemesis);
    let session = Session { options, run, command, seed, dir: dir.clone() };
    session.execute().await?;
    Ok(dir)
}

struct Session<'a> {
    options: &'a Options,
    run: &'a str,
    command: &'a str,
    seed: u64,
    dir: PathBuf,
}

impl Session<'_> {
    async fn execute(&self) -> Result<()> {
        let workloads = self.options.workloads()?;
        let schedule = self.schedule()?;
        // A replayed schedule determines the classes, since it may have been shrunk.
        let classes = match &self.options.schedule {
            Some(_) => schedule.classes(),
            None => self.options.classes()?,
        };
        write(&self.dir.join("schedule.json"), &serde_json::to_string_pretty(&schedule)?)?;
        let scenarios = self.options.scenarios()?;
        let mut needed = schedule.classes();
        needed.extend(scenarios.iter().flat_map(|scenario| scenario.classes()));
        let (cluster, clocks, memory) = self.cluster(&needed)?;
        let rules = Rules::build()?;
        let cluster = Arc::new(cluster);
        cluster.start();
        let ends = self.options.time * 1_000_000_000;
        let mut params = RunParams {
            broker_name: cluster.broker_name(),
            ends,
            wall_start_ms: 0,
            crowds: self.options.crowds.unwrap_or_else(|| crowds(self.options.rate)),
            protocol: self.options.protocol,
        };
        let spec = WorkloadSpec::of(&workloads, params);
        setup::topics(&cluster, &spec.topics).await?;
        setup::groups(&cluster, &spec.groups).await?;

        let recorder = Arc::new(Recorder::create(&self.dir.join("history.jsonl"))?);
        params.wall_start_ms = wall_now().0;
        let spec = WorkloadSpec::of(&workloads, params);
        let wants = self.wants(&workloads, &classes, &schedule)?;
        let plan =
            self.plan(&workloads, &classes, &spec, &cluster, (params.wall_start_ms, wants))?;
        write(&self.dir.join("test.json"), &serde_json::to_string_pretty(&plan)?)?;

        let watch = Monitor::new(Arc::clone(&cluster), Arc::clone(&recorder));
        let bin = self.options.bin.as_deref();
        let tools = Tools {
            cluster: Arc::clone(&cluster),
            rules,
            recorder: Arc::clone(&recorder),
            watch: Arc::clone(&watch),
            clocks,
            memory,
            holds: ActiveDelays::default(),
            upgrade: self.options.prev_bin.is_some().then(|| programs(bin)).transpose()?,
            seed: self.seed,
            beyond_model: self.options.beyond_model,
            asks: ScenarioQueries {
                known: SharedState::new(&plan),
                process: AtomicU64::new(spec.clients.len() as u64 + SCENARIO_PROCESSES),
            },
            changes: AtomicU64::new(0),
            commands: workloads.iter().flat_map(|one| nemesis::commands(*one)).copied().collect(),
            proofs: EffectCounters::default(),
        };
        let tools = Arc::new(tools);
        let watching = tokio::spawn(Arc::clone(&watch).look());
        let measuring = measure(&cluster, &recorder, &self.dir.join("nodes"))?;
        let stop_calibration = Arc::new(AtomicBool::new(false));
        let calibration = Arc::clone(&stop_calibration);
        let calibration = tokio::spawn(async move { calibrate(&calibration).await });
        ensure!(watch.ready(START_TIMEOUT).await, "cluster not ready within {START_TIMEOUT:?}");

        let clients = self.clients(spec, &plan, (&cluster, &watch), &recorder);
        let faults = async {
            let began = Instant::now();
            let done = if scenarios.is_empty() {
                nemesis::run(&tools, &schedule).await
            } else {
                nemesis::play(&tools, &scenarios).await
            };
            let rest = Duration::from_secs(self.options.time).saturating_sub(began.elapsed());
            tokio::time::sleep(rest).await;
            done
        };
        let injected = faults.await;
        println!("{}: {} operations, draining", self.run, clients.progress.operations());
        self.end(&clients, &plan, &cluster, &recorder, &watch).await?;
        let counting = Arc::clone(&tools);
        let mut counts = tokio::task::spawn_blocking(move || nemesis::proofs(&counting)).await??;
        counts.insert("membership_changes".to_owned(), tools.changes.load(Ordering::Relaxed));
        for (what, count) in counts.into_iter().filter(|(_, count)| 0 < *count) {
            recorder.observe(Observation::Count { what, count });
        }
        stop_calibration.store(true, Ordering::Relaxed);
        recorder.observe(Observation::Calibration { p99_us: calibration.await? });
        drop(measuring);
        clients.stop().await?;
        watch.finish();
        watching.await?;
        if let Err(error) = injected {
            let what = format!("failed to inject a fault: {error:#}");
            println!("{}: {what}", self.run);
            recorder.observe(Observation::Harness { what });
        }
        recorder.finish()
    }

    fn schedule(&self) -> Result<Schedule> {
        if let Some(schedule) = self.options.earlier()? {
            return Ok(schedule);
        }
        let interval = (self.options.nemesis_interval.clamp(0.1, 3600.0) * 1000.0).round();
        let interval = format!("{interval}").parse()?;
        let time = self.options.time * 1000;
        let classes = self.options.classes()?;
        let faults = (&classes[..], &self.options.targets[..]);
        Ok(Schedule::plan(self.seed, faults, time, interval, self.options.lanes))
    }

    fn cluster(&self, classes: &[Class]) -> Result<(Cluster, Option<ClockFiles>, Vec<Memory>)> {
        let scratch = scratch(&self.options.disks, self.run);
        let needs = |need| classes.iter().any(|class| class.need() == need);
        let clocks = if needs(Need::Clock) {
            Some(ClockFiles::create(&scratch, self.options.nodes)?)
        } else {
            None
        };
        let clocked = clocks.as_ref().map(ClockFiles::environment).transpose()?;
        let mut environment = clocked.unwrap_or_else(|| vec![vec![]; self.options.nodes.into()]);
        let mut memory = Vec::new();
        if needs(Need::Memory) {
            for (nth, prefix) in (1..).zip(&mut environment) {
                let group = Memory::create(&format!("{}n{nth}", scratch::cgroup_prefix(self.run)))?;
                prefix.splice(0..0, group.around());
                memory.push(group);
            }
        }
        let programs = match &self.options.prev_bin {
            Some(bin) => bin.clone(),
            None => programs(self.options.bin.as_deref())?,
        };
        let layout = ClusterConfig {
            nodes: self.options.nodes,
            nameservers: NAMESERVERS,
            programs,
            scratch,
            logs: self.dir.join("nodes"),
            // Memory pressure evicts the page cache, which files in tmpfs do not use.
            own_disks: needs(Need::OwnDisk) || needs(Need::Memory),
            torn_disks: needs(Need::TornDisk),
            settings: self.settings()?,
            environment,
        };
        let switch = Switch::build(NETWORK)?;
        Ok((Cluster::build(&layout, switch)?, clocks, memory))
    }

    fn settings(&self) -> Result<Vec<(String, String)>> {
        let tight: &[(&str, &str)] = match self.options.profile.as_str() {
            "tight" | tier::PROFILE => &[("log.segment_size", "9MiB")],
            _ => &[],
        };
        let always = [
            ("workers", "1".to_owned()),
            ("limits.invisible_min", format!("{INVISIBLE_MS}ms")),
            ("transaction.timeout", format!("{TRANSACTION_TIMEOUT_MS}ms")),
            ("transaction.check_interval", format!("{CHECK_INTERVAL_MS}ms")),
            ("transaction.check_max", "1000".to_owned()),
            // Scrub continuously, so that corruption is found within the run.
            ("raft.scrub_rate", "64MiB".to_owned()),
            ("raft.scrub_interval", "2s".to_owned()),
            // Small disks would cause evictions, which look like lost messages.
            ("log.disk_high", "100".to_owned()),
        ];
        let mut settings: Vec<(String, String)> =
            always.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        settings.extend(tight.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
        if self.is_tiered() {
            settings.extend(tier::create_store(&scratch(&self.options.disks, self.run))?);
        }
        if self.cuts_log()? {
            settings.extend(RETENTION.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        if self.options.scenarios()?.contains(&Scenario::Backlog) {
            ensure!(
                !self.cuts_log()?,
                "scenario:backlog cannot run beside one that evicts messages"
            );
            settings
                .extend(BACKLOG_SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        if self.options.workloads()?.contains(&Workload::Acl) {
            settings.push(("auth.mode".to_owned(), "enforce".to_owned()));
        }
        for set in &self.options.set {
            let (key, value) = set.split_once('=').with_context(|| format!("--set {set}"))?;
            settings.push((key.to_owned(), value.to_owned()));
        }
        Ok(settings)
    }

    /// The version under test, with a checksum that distinguishes its builds.
    fn version(&self) -> Result<String> {
        let program = programs(self.options.bin.as_deref())?.join("broker");
        let bytes = fs::read(&program).with_context(|| program.display().to_string())?;
        Ok(format!("{}, build {:08x}", env!("CARGO_PKG_VERSION"), crc32fast::hash(&bytes)))
    }

    fn is_tiered(&self) -> bool {
        self.options.profile == tier::PROFILE
    }

    fn cuts_log(&self) -> Result<bool> {
        Ok(self.options.scenarios()?.iter().any(|scenario| scenario.cuts_log()))
    }

    /// Whether the oldest messages may expire during the run.
    fn expires(&self) -> Result<bool> {
        let shortens = |set: &String| set.contains("retention") || set.contains("disk_high");
        Ok(self.cuts_log()? || self.options.set.iter().any(shortens))
    }

    fn plan(
        &self,
        workloads: &[Workload],
        classes: &[Class],
        spec: &WorkloadSpec,
        cluster: &Cluster,
        (wall_start_ms, wants): (u64, MinCoverage),
    ) -> Result<Plan> {
        Ok(Plan {
            run: format!("rj-{}", self.run),
            workloads: workloads.to_vec(),
            nemeses: classes
                .iter()
                .map(|class| class.name().to_owned())
                .chain(self.options.scenarios()?.iter().map(|scenario| scenario.proof()))
                .collect(),
            seed: self.seed,
            nodes: cluster.nodes.iter().map(|node| node.name.clone()).collect(),
            keys: spec.keys.clone(),
            groups: spec.groups.clone(),
            expires: self.expires()?,
            beyond_model: self.options.beyond_model,
            wall_start_ms,
            version: self.version()?,
            command: self.command.to_owned(),
            limits: Limits {
                transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
                check_interval_ms: CHECK_INTERVAL_MS,
                rebalance_ms: 5_000,
                ..Limits::default()
            },
            wants,
        })
    }

    /// The minimum coverage for the run to be conclusive.
    fn wants(
        &self,
        workloads: &[Workload],
        classes: &[Class],
        schedule: &Schedule,
    ) -> Result<MinCoverage> {
        let mut wants = MinCoverage::default();
        for workload in workloads {
            let (names, rare): (&[&str], &[&str]) = match workload {
                // Remoting has no invisible duration.
                Workload::Fifo if self.options.protocol == Protocol::Remoting => {
                    (&["send", "receive", "ack"], &[])
                }
                Workload::Queue | Workload::Fifo | Workload::Lite => {
                    (&["send", "receive", "ack"], &["change_invisible"])
                }
                Workload::Idem => (&["send", "receive", "ack"], &[]),
                Workload::Delay => (&["send", "receive", "ack"], &["recall"]),
                Workload::Log => (&["send", "poll"], &["max_offset", "min_offset", "lookup"]),
                Workload::Broadcast => (&["send", "poll"], &[]),
                Workload::Offset => (&["commit", "query"], &[]),
                Workload::Txn => (&["prepare", "end", "receive"], &["check"]),
                Workload::Rebalance => {
                    (&["assignment", "poll", "commit", "receive", "ack"], &["member"])
                }
                Workload::Meta => (&["write", "read", "add", "list", "route"], &["remove"]),
                Workload::Acl => (&["send", "probe"], &["grant", "revoke"]),
                Workload::Mix => (&[], &[]),
            };
            for (names, want) in [(names, MIN_OPERATIONS), (rare, MIN_RARE_OPERATIONS)] {
                wants.ok.extend(names.iter().map(|name| ((*name).to_owned(), want)));
            }
        }
        if workloads.contains(&Workload::Rebalance) {
            wants.ok.insert("extend".to_owned(), 1);
        }
        if self.is_tiered() {
            wants.counts.extend(tier::COUNTS.map(|what| (what.to_owned(), 1)));
        }
        wants.faults.extend(classes.iter().map(|class| (class.name().to_owned(), 1)));
        for scenario in self.options.scenarios()? {
            wants.counts.insert(scenario.proof(), 1);
            if scenario == Scenario::StaleLeader {
                wants.reads_of_stale_leader = MIN_STALE_READS;
            }
        }
        wants.counts.extend(classes.iter().filter_map(|class| Some((class.proof()?, 1))));
        let changes = [Class::Kill, Class::PartLeader, Class::Power, Class::Torn];
        let changes = |step: &Step| {
            step.class == Class::Transfer
                || step.target == Target::Leader && changes.contains(&step.class)
        };
        wants.leader_changes = u64::from(schedule.steps.iter().any(changes));
        let power = [Class::Power, Class::PowerAll, Class::PowerMost];
        wants.lost_bytes = u64::from(classes.iter().any(|class| power.contains(class)));
        for want in &self.options.want {
            let (what, count) = want.split_once('=').with_context(|| format!("--want {want}"))?;
            let count = count.parse().with_context(|| format!("--want {want}"))?;
            match what {
                "leader-changes" => wants.leader_changes = count,
                "lost-bytes" => wants.lost_bytes = count,
                what => {
                    wants.counts.insert(what.replace('-', "_"), count);
                }
            }
        }
        Ok(wants)
    }

    fn clients(
        &self,
        spec: WorkloadSpec,
        plan: &Plan,
        (cluster, route): (&Arc<Cluster>, &Arc<Monitor>),
        recorder: &Arc<Recorder>,
    ) -> Clients {
        let (to, stage) = watch::channel(Stage::Busy);
        let progress = Arc::new(Progress::default());
        let (checks, inbox) = mpsc::channel(256);
        let remoting = (self.options.protocol == Protocol::Remoting)
            .then(|| RemotingState::new(plan, checks.clone()));
        let known = SharedState::with_remoting(plan, remoting.clone());
        let count = spec.clients.len() as u64;
        let shares = spec.clients.iter().map(|part| match part.pace {
            Pace::Shared(fan_out) => fan_out,
            Pace::Free | Pace::Every(_) => 0,
        });
        let rate = u32::try_from(self.options.rate.max(1)).unwrap_or(u32::MAX);
        let share = Duration::from_secs(1) * shares.sum() / rate;
        let mut random = StdRng::seed_from_u64(self.seed ^ 0x5eed);
        let mut working = JoinSet::new();
        let processes = count + RESERVED_PROCESSES;
        let machines: Vec<_> = (0..MACHINES).map(|_| cluster.points(self.run)).collect();
        for (nth, part) in spec.clients.into_iter().enumerate() {
            let id = format!("{}-{nth}", self.run);
            let points = machines[nth % MACHINES].iter();
            let points = points.map(|(name, rpc)| (name.clone(), rpc.beside(&id))).collect();
            let worker = Worker {
                client: part.client,
                wire: Wire::new(&known, points, nth),
                process: nth as u64,
                processes,
                pace: match part.pace {
                    Pace::Free => None,
                    Pace::Shared(_) => Some(share),
                    Pace::Every(pace) => Some(pace),
                },
                route: (nth % 3 != 0).then(|| Arc::clone(route)),
                seed: random.random(),
                recorder: Arc::clone(recorder),
                progress: Arc::clone(&progress),
                stage: stage.clone(),
            };
            working.spawn(worker.work());
        }
        let mut listening = JoinSet::new();
        if let Some(ledger) = &spec.ledger {
            let points = cluster.points("listener");
            let classic = || remoting.as_ref().map(|state| Remoting::new(state, "listener"));
            let rpcs = points.iter().map(|(_, rpc)| rpc.clone());
            match classic() {
                Some(client) => {
                    listening.spawn(client.listen(rpcs.map(|rpc| rpc.address()).collect()))
                }
                None => listening.spawn(listen(rpcs.collect(), vec!["txn-0".to_owned()], checks)),
            };
            let inbox = Arc::new(Mutex::new(inbox));
            for nth in 0..CONCURRENT_CHECKS {
                let numbers = (count + RESPONDER_PROCESSES + nth, processes);
                let ledger = Arc::clone(ledger);
                let recorder = Arc::clone(recorder);
                let inbox = Arc::clone(&inbox);
                let points = (points.clone(), classic());
                let topic = "txn-0".into();
                listening.spawn(respond_to_checks(inbox, points, topic, ledger, numbers, recorder));
            }
        }
        Clients {
            to,
            working,
            listening,
            progress,
            known,
            process: count,
            processes,
            extensions: spec.extensions,
            read_to_end: spec.read_to_end,
            transactions: spec.ledger.is_some(),
        }
    }

    async fn end(
        &self,
        clients: &Clients,
        plan: &Plan,
        cluster: &Arc<Cluster>,
        recorder: &Arc<Recorder>,
        watch: &Arc<Monitor>,
    ) -> Result<()> {
        let end = FinalPhase {
            cluster: Arc::clone(cluster),
            recorder: Arc::clone(recorder),
            progress: Arc::clone(&clients.progress),
            watch: Arc::clone(watch),
            known: Arc::clone(&clients.known),
            process: clients.process,
            processes: clients.processes,
            expires: plan.expires,
            until: Instant::now() + Duration::from_secs(self.options.final_time_limit),
        };
        clients.to.send_replace(Stage::Draining);
        watch.ready(Duration::from_millis(plan.limits.ready_ms)).await;
        // Wait for delayed messages, transaction checks, and a stable queue assignment.
        let delayed = plan.includes(Workload::Delay).then_some(DUE_WITHIN + 1_000);
        let rebalanced =
            plan.includes(Workload::Rebalance).then_some(plan.limits.rebalance_ms + 2_000);
        let checked = TRANSACTION_TIMEOUT_MS + 3 * CHECK_INTERVAL_MS;
        let checked = clients.transactions.then_some(checked);
        let min_wait = delayed.into_iter().chain(checked).chain(rebalanced).max().unwrap_or(0);
        tokio::join!(
            end.read(&clients.extensions, &clients.read_to_end),
            end.groups(&plan.groups, Duration::from_millis(min_wait)),
        );
        if clients.transactions {
            end.parked().await;
        }
        clients.to.send_replace(Stage::Over);
        while !clients.progress.is_quiet() && Instant::now() < end.until {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        end.compare().await?;
        if self.is_tiered() {
            tier::record_counts(cluster, recorder).await;
        }
        let counting = end.clone();
        tokio::task::spawn_blocking(move || counting.counts()).await?;
        Ok(())
    }
}

struct Clients {
    to: watch::Sender<Stage>,
    working: JoinSet<()>,
    listening: JoinSet<()>,
    progress: Arc<Progress>,
    known: Arc<SharedState>,
    process: u64,
    processes: u64,
    extensions: Vec<Call>,
    read_to_end: Vec<Key>,
    transactions: bool,
}

impl Clients {
    /// Waits for all clients to exit. A client's panic is a harness failure.
    async fn stop(mut self) -> Result<()> {
        self.to.send_replace(Stage::Over);
        self.listening.abort_all();
        while let Some(done) = self.working.join_next().await {
            done.context("a client panicked")?;
        }
        Ok(())
    }
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}
