//! Campaigns: sequences of runs, and their totals.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use comfy_table::{Table, presets};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use super::check::worst;
use super::gaps::{Gaps, gaps, slower};
use super::run::{TIMING, Timing};
use crate::checker::{Kind, Recovery, Results, Validity};
use crate::exit::{INVALID, UNKNOWN};
use crate::nemesis::{Class, SCENARIO, missing};
use crate::run::{ChildRun, latest_results, programs, run_in_child};

/// The time that a run needs for startup, final reads and checking, in seconds.
pub(super) const OVERHEAD_S: u64 = 45;

/// The nemesis interval of short runs, in seconds.
pub(super) const SHORT_INTERVAL: f32 = 0.5;
/// A request rate that two CPUs serve promptly, so that timing can be checked.
pub(super) const RATE: u64 = 4_000;
/// A high client multiplier, so that one disk write serves many concurrent requests.
pub(super) const MANY_CLIENTS: u32 = 12;
/// A lower one, for five nodes and for consumers that ack each message within a one-second lease.
pub(super) const FEWER_CLIENTS: u32 = 6;
/// The longest time limit for a run's final reads, in seconds.
const MAX_FINAL_READS_S: u64 = 90;

/// The disk space for two concurrent clusters, in MiB.
const DISKS_MIB: u64 = 4_096;

/// The options that a campaign's runs share.
#[derive(Debug, Clone, Args)]
pub(super) struct Campaign {
    /// Seed from which all runs' seeds are derived; chosen and printed if absent.
    #[arg(long)]
    seed: Option<u64>,
    /// Directory of `broker` and `namesrv` [default: that of this binary].
    #[arg(long)]
    pub bin: Option<PathBuf>,
    /// Directory of an earlier release, on which nodes start if `upgrade` is among the faults.
    #[arg(long)]
    pub prev_bin: Option<PathBuf>,
    /// Directory for the results of runs.
    #[arg(long, default_value = "store")]
    pub store: PathBuf,
    /// Directory for the nodes' disks.
    #[arg(long, default_value = "/dev/shm")]
    pub disks: PathBuf,
    /// Target request rate per second [default: chosen for the command].
    #[arg(long)]
    rate: Option<u64>,
}

impl Campaign {
    /// If this machine cannot inject all these faults, prints the reasons and returns the exit
    /// code.
    pub(super) fn unmet_needs(&self, classes: &[Class]) -> Result<Option<u8>> {
        let mut unmet = missing(classes, &programs(self.bin.as_deref())?);
        let directory = self.disks.display();
        let disks = rustix::fs::statvfs(&self.disks).with_context(|| directory.to_string())?;
        let free = disks.f_bavail * disks.f_frsize / (1 << 20);
        if free < DISKS_MIB {
            unmet
                .push(format!("the nodes' disks need {DISKS_MIB} MiB; {directory} has {free} MiB"));
        }
        if unmet.is_empty() {
            return Ok(None);
        }
        println!("unknown: this machine cannot inject the required faults");
        unmet.iter().for_each(|why| println!("  {why}"));
        println!("0 passed, 1 failed, 0 skipped");
        Ok(Some(UNKNOWN))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct RunSpec {
    pub workload: String,
    pub nemesis: String,
    pub nodes: u8,
    pub seconds: u64,
    /// The nemesis interval, in seconds.
    pub interval: f32,
    /// Requests per second, unless the campaign's `--rate` overrides it.
    pub rate: u64,
    /// Concurrent faults.
    pub lanes: u64,
    /// The client multiplier. By default the rate determines it.
    pub crowds: Option<u32>,
    pub seed: u64,
    /// Classic clients, and brokers with `raft.auto_replace`.
    #[serde(default)]
    pub classic: bool,
    #[serde(default)]
    pub tiered: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RunResult {
    pub leg: RunSpec,
    pub code: u8,
    pub took: Duration,
    /// Stored in the run's own directory.
    #[serde(skip)]
    pub judgement: Option<Results>,
    #[serde(flatten)]
    timing: Timing,
}

/// The runs that `test-all` consists of.
#[derive(Debug, Clone, Args)]
pub(super) struct Matrix {
    /// Workloads, separated by commas.
    #[arg(
        long,
        short,
        value_delimiter = ',',
        default_value = "queue,log,offset,fifo,txn,delay,rebalance,idem,broadcast,meta"
    )]
    workload: Vec<String>,
    /// Faults to inject; each package or class gets its own runs [default: all packages].
    #[arg(long, short, value_delimiter = ',')]
    nemesis: Vec<String>,
    /// Runs per pair of workload and fault, each with its own seed.
    #[arg(long, default_value_t = 1)]
    count: u32,
    /// Seconds of workload under faults, per run.
    #[arg(long, default_value_t = 20)]
    time: u64,
    /// Replicas. With five, ring and bridge partitions are injected too.
    #[arg(long, default_value_t = 3)]
    nodes: u8,
}

/// Runs every workload under every fault package.
pub(super) fn test_all(campaign: &Campaign, matrix: &Matrix) -> Result<u8> {
    let mut random = seeds(campaign);
    let mut packages: Vec<String> =
        Class::ALL.iter().map(|class| class.package().to_owned()).collect();
    packages.retain(|package| campaign.prev_bin.is_some() || package != Class::Upgrade.package());
    packages.dedup();
    let nemeses = if matrix.nemesis.is_empty() { &packages } else { &matrix.nemesis };
    let mut done = Vec::new();
    for (workload, nemesis) in
        matrix.workload.iter().flat_map(|w| nemeses.iter().map(move |n| (w, n)))
    {
        for _ in 0..matrix.count {
            let leg = RunSpec {
                workload: workload.clone(),
                nemesis: nemesis.clone(),
                nodes: matrix.nodes,
                seconds: matrix.time,
                interval: SHORT_INTERVAL,
                rate: RATE,
                lanes: 1,
                crowds: None,
                classic: false,
                tiered: false,
                seed: random.random_range(0..1 << 32),
            };
            let until = Instant::now() + Duration::from_secs(matrix.time + 2 * OVERHEAD_S);
            done.push(run(campaign, leg, until)?);
        }
    }
    print(&done, &Totals::of(&done));
    super::index::run(&campaign.store)?;
    Ok(conclude(&done, Vec::new()))
}

pub(super) fn seeds(campaign: &Campaign) -> StdRng {
    let seed = campaign.seed.unwrap_or_else(|| rand::rng().random_range(0..1 << 32));
    println!("seed {seed}");
    StdRng::seed_from_u64(seed)
}

pub(super) fn run(campaign: &Campaign, leg: RunSpec, until: Instant) -> Result<RunResult> {
    let store = leg.store(&campaign.store);
    fs::create_dir_all(&store).with_context(|| store.display().to_string())?;
    let log = store.join("jepsen.log");
    let output = File::create(&log)?;
    let limit = until.saturating_duration_since(Instant::now()).as_secs().max(1);
    let mut options = vec![
        ("--workload", leg.workload.clone()),
        ("--nemesis", leg.nemesis.clone()),
        ("--nodes", leg.nodes.to_string()),
        ("--time", leg.seconds.to_string()),
        ("--rate", campaign.rate.unwrap_or(leg.rate).to_string()),
        ("--seed", leg.seed.to_string()),
        ("--nemesis-interval", leg.interval.to_string()),
        ("--lanes", leg.lanes.to_string()),
        ("--time-limit", limit.to_string()),
        ("--final-time-limit", (leg.seconds + 10).min(MAX_FINAL_READS_S).to_string()),
        ("--disks", campaign.disks.display().to_string()),
    ];
    if leg.classic {
        options.extend([
            ("--protocol", "remoting".into()),
            ("--set", "raft.auto_replace=true".into()),
        ]);
    }
    options.extend(leg.tiered.then(|| ("--profile", "tiered".into())));
    options.extend(leg.crowds.map(|crowds| ("--crowds", crowds.to_string())));
    options.extend(campaign.bin.iter().map(|bin| ("--bin", bin.display().to_string())));
    let upgrades = leg.nemesis.split(',').any(|word| word == Class::Upgrade.name());
    let earlier = campaign.prev_bin.as_ref().filter(|_| upgrades);
    options.extend(earlier.map(|bin| ("--prev-bin", bin.display().to_string())));
    let options = options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
    let command = options.clone().collect::<Vec<_>>().join(" ");
    let ChildRun { code, took, judgement } = run_in_child(options, &store, &output)?;
    let timing = fs::read_to_string(store.join("latest").join(TIMING)).ok();
    let timing: Timing =
        timing.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    let done = RunResult { leg, code, took, judgement, timing };
    println!("{}", done.line());
    if done.code != 0 {
        println!("{}", tail(&log));
        println!("  repeat: {} run {command}", std::env::current_exe()?.display());
        println!("  logs:   {}", store.join("latest/nodes").display());
    }
    Ok(done)
}

impl RunSpec {
    /// The run's store, below the campaign's.
    fn store(&self, campaign: &Path) -> PathBuf {
        campaign.join(format!("{}-{}", self.workload, self.seed))
    }
}

impl RunResult {
    /// Loads the run's results from the campaign's store.
    pub(super) fn with_results(mut self, campaign: &Path) -> Self {
        self.judgement = latest_results(&self.leg.store(campaign));
        self
    }

    fn line(&self) -> String {
        let verdict = match self.code {
            0 => "valid",
            1 => "INVALID",
            2 => "unknown",
            _ => "harness failure",
        };
        format!("{} seed {}: {verdict}, {:.0?}", self.leg.workload, self.leg.seed, self.took)
    }

    /// Whether slow recovery is the only anomaly.
    pub(super) fn is_only_slow(&self) -> bool {
        let kinds = self.judgement.as_ref().map(Results::kinds).unwrap_or_default();
        self.code == INVALID
            && !kinds.is_empty()
            && kinds.keys().all(|kind| *kind == Kind::SlowRecovery)
    }

    fn is_harness_failure(&self) -> bool {
        self.judgement.as_ref().is_none_or(|judgement| judgement.harness.is_some())
    }

    pub(super) fn recoveries(&self) -> &[Recovery] {
        self.judgement.as_ref().map_or(&[], |judgement| &judgement.recoveries)
    }

    fn count(&self, name: &str) -> u64 {
        let Some(judgement) = &self.judgement else { return 0 };
        let mut findings = [&judgement.coverage, &judgement.availability]
            .into_iter()
            .chain(judgement.property.values());
        findings.find_map(|finding| finding.counts.get(name)).copied().unwrap_or(0)
    }
}

/// The last lines of a log, indented.
fn tail(log: &Path) -> String {
    const LINES: usize = 25;
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(LINES)..];
    last.iter().map(|line| format!("    {line}\n")).collect()
}

/// The totals over a campaign's runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct Totals {
    pub operations: u64,
    /// Installed faults of each class.
    pub faults: BTreeMap<String, u64>,
    /// Write downtime after losing the leader, by cause.
    pub gaps: BTreeMap<&'static str, Gaps>,
    /// The median of send p99 while a follower is unavailable, in percent of the fault-free p99.
    pub slower_percent: Option<u64>,
    pub leader_changes: u64,
    /// Power failures of nodes.
    pub power_cycles: u64,
    pub lost_bytes: u64,
    pub membership_changes: u64,
    pub snapshots: u64,
    /// Snapshots installed from a peer.
    pub installs: u64,
    pub segment_rolls: u64,
    /// Leaders killed just before or after a command.
    pub moments: u64,
    /// How often each scenario's condition occurred.
    pub scenarios: BTreeMap<String, u64>,
    /// Seconds in which a majority was up.
    pub seconds: u64,
    /// Of those, seconds with a successful send.
    pub served_seconds: u64,
    /// Seconds without a send during a failover.
    pub excused_seconds: u64,
    /// Deliveries to consumers that ack individual messages.
    pub deliveries: u64,
    /// Of those, deliveries after an attempt to ack the message.
    pub unwanted_deliveries: u64,
    /// The total time spent checking.
    pub judged_ms: u64,
    /// The highest peak memory of any run.
    pub memory_mib: u64,
    pub history_bytes: u64,
    pub anomalies: u64,
    pub harness_failures: u64,
}

impl Totals {
    pub(super) fn of(done: &[RunResult]) -> Self {
        let sum = |name: &str| done.iter().map(|run| run.count(name)).sum::<u64>();
        let recoveries: Vec<&Recovery> = done.iter().flat_map(RunResult::recoveries).collect();
        let mut totals = Self {
            operations: sum("operations"),
            leader_changes: sum("leader changes under faults"),
            power_cycles: sum("power cuts that took bytes"),
            lost_bytes: sum("bytes that power losses took"),
            membership_changes: sum("membership changes"),
            snapshots: sum("snapshots built"),
            installs: sum("snapshots installed"),
            segment_rolls: sum("segment rolls"),
            moments: sum("leaders killed at a moment"),
            seconds: sum("seconds with a majority"),
            served_seconds: sum("seconds with a majority and a send"),
            excused_seconds: sum("seconds that a fault may cost"),
            deliveries: sum("deliveries"),
            unwanted_deliveries: sum("deliveries after an ack was tried"),
            judged_ms: done.iter().map(|run| run.timing.judged_ms).sum(),
            memory_mib: done.iter().map(|run| run.timing.memory_mib).max().unwrap_or(0),
            history_bytes: done.iter().map(|run| run.timing.history_bytes).sum(),
            harness_failures: done.iter().filter(|run| run.is_harness_failure()).count() as u64,
            gaps: gaps(&recoveries),
            slower_percent: slower(&recoveries),
            ..Self::default()
        };
        for judgement in done.iter().filter_map(|run| run.judgement.as_ref()) {
            for recovery in &judgement.recoveries {
                *totals.faults.entry(recovery.class.clone()).or_default() += 1;
            }
            let counts = judgement.coverage.counts.iter();
            for (name, count) in counts.filter(|(name, _)| name.starts_with(SCENARIO)) {
                *totals.scenarios.entry(name.clone()).or_default() += count;
            }
            if judgement.valid == Validity::Invalid {
                totals.anomalies += judgement.kinds().values().sum::<u64>();
            }
        }
        totals
    }
}

/// Prints a table of the runs, and their totals.
pub(super) fn print(done: &[RunResult], totals: &Totals) {
    let mut table = Table::new();
    table.load_style(presets::UTF8_HORIZONTAL_ONLY);
    table.set_header([
        "run",
        "operations",
        "faults",
        "leaders",
        "lost bytes",
        "longest gap",
        "check time",
        "verdict",
    ]);
    for run in done {
        let recoveries = run.recoveries();
        let gap = recoveries.iter().map(|r| r.gap_ms).max().unwrap_or(0);
        let verdict = run.judgement.as_ref().map_or_else(
            || String::from("harness failure"),
            |judgement| judgement.valid.to_string(),
        );
        table.add_row([
            format!("{} x{}", run.leg.workload, run.leg.nodes),
            run.count("operations").to_string(),
            recoveries.len().to_string(),
            run.count("leader changes").to_string(),
            run.count("bytes that power losses took").to_string(),
            format!("{gap} ms"),
            format!("{} ms", run.timing.judged_ms),
            verdict,
        ]);
    }
    println!("{table}");
    let all: Vec<String> =
        totals.faults.iter().map(|(class, count)| format!("{class} {count}")).collect();
    println!("faults: {}", all.join(", "));
    for (cause, Gaps { count, median_ms, longest_ms }) in &totals.gaps {
        println!(
            "leader {cause}: {count} times, write downtime p50 {median_ms} ms, max {longest_ms} ms"
        );
    }
    if let Some(percent) = totals.slower_percent {
        println!("follower unavailable: send p99 is {percent} % of the fault-free p99");
    }
    println!("anomalies: {}", totals.anomalies);
}

/// Prints the summary line and returns the exit code. `others` are the exit codes of further steps.
pub(super) fn conclude(done: &[RunResult], others: Vec<u8>) -> u8 {
    let mut codes = others;
    codes.extend(done.iter().map(|run| run.code));
    let passed = codes.iter().filter(|code| **code == 0).count();
    println!("{passed} passed, {} failed, 0 skipped", codes.len() - passed);
    worst(&codes)
}
