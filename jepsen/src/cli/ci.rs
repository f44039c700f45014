//! `jepsen ci`: seven minutes of fault tests, or with `--short` those that every change must pass.
//!
//! Six composite runs against real clusters execute in sequence, followed by runs that must detect
//! injected bugs. Simulations use the remaining CPU time. An inconclusive campaign goes on with new
//! seeds; a run that finds an anomaly is never repeated.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use serde_json::Value;

use super::campaign::{
    Campaign, FEWER_CLIENTS, MANY_CLIENTS, RATE, RunResult, RunSpec, SHORT_INTERVAL, Totals,
    conclude, print, run, seeds,
};
use super::thresholds::Thresholds;
use super::{doctor, selftest};
use crate::exit::{HARNESS, UNKNOWN, VALID};
use crate::nemesis::Class;
use crate::selftest::Place;

/// No further run starts after this time, even if the campaign is inconclusive.
const LIMIT: Duration = Duration::from_mins(12);
const RUN_TIMEOUT: Duration = Duration::from_secs(150);

/// The fixed seeds of the forty simulations.
const SEEDS: &str = "1..41";
/// The directory that keeps the latest runs that were not valid.
const FAILED: &str = "failed";
/// Timeout of all runs with injected bugs.
const INJECTED_TIMEOUT: Duration = Duration::from_mins(5);
/// The seeds to try until an injected bug is detected.
const INJECTED_SEEDS: [u64; 2] = [1, 2];

/// The exit code of `timeout` when it ends the command.
const TIMED_OUT: i32 = 124;

/// Background simulations, whose results do not depend on the machine's speed.
struct Simulation {
    process: Child,
    log: PathBuf,
}

impl Simulation {
    fn start(campaign: &Campaign) -> Result<Self> {
        let log = campaign.store.join("sim.log");
        let output = File::create(&log).with_context(|| log.display().to_string())?;
        let process = Command::new("setpriv")
            .args(["--pdeathsig", "TERM", "chrt", "--idle", "0", "timeout"])
            .arg(LIMIT.as_secs().to_string())
            .arg(std::env::current_exe()?)
            .args(["sim", "--seeds", SEEDS, "--jobs", "2"])
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .context("failed to start jepsen sim")?;
        Ok(Self { process, log })
    }

    fn end(mut self) -> Result<u8> {
        let status = self.process.wait()?;
        print!("{}", fs::read_to_string(&self.log)?);
        if status.code() == Some(TIMED_OUT) {
            println!("the simulations did not finish within {LIMIT:?}");
            return Ok(UNKNOWN);
        }
        Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(HARNESS))
    }
}

fn detect_injected_bugs(campaign: &Campaign) -> Result<u8> {
    selftest::fast(&Place {
        bin: campaign.bin.clone(),
        store: campaign.store.join("selftest"),
        disks: campaign.disks.clone(),
        jobs: 2,
        seeds: INJECTED_SEEDS.to_vec(),
        controls: false,
        until: Some(Instant::now() + INJECTED_TIMEOUT),
    })
}

/// Workloads, faults, nodes and crowds.
type Composite = (&'static str, &'static str, u8, u32);

struct Plan {
    composites: &'static [Composite],
    /// The duration of each run's faults.
    seconds: u64,
    rate: u64,
    thresholds: Thresholds,
}

const FULL: Plan =
    Plan { composites: &COMPOSITES, seconds: 28, rate: RATE, thresholds: THRESHOLDS };

/// The run with classic clients, in which a broker with a wiped disk replaces itself.
const CLASSIC: Composite = ("log+txn", "kill,part-leader,member-replace,transfer", 3, 2);
/// Orderly consumers commit one message at a time.
const CLASSIC_RATE: u64 = 600;
const SHORT: Plan = Plan {
    composites: &[
        ("log+offset+txn", "kill,pause,part-leader,power-all,transfer", 3, 2),
        ("queue+fifo+idem", "kill,part-one,power,member-replace,transfer", 3, 2),
        CLASSIC,
    ],
    seconds: 20,
    rate: 1_500,
    thresholds: Thresholds {
        operations: 20_000,
        faults: 10,
        leader_changes: 4,
        power_cycles: 1,
        ..Thresholds::NONE
    },
};

/// The run with tiered storage. Its final reads replay the log from the store, at each replica.
const TIERED: Composite =
    ("log+queue", "kill,pause,part-leader,part-one,member-replace,transfer", 3, FEWER_CLIENTS);

/// The composite runs. They cover all workloads, each under the faults that threaten it most.
const COMPOSITES: [Composite; 6] = [
    (
        "log+offset",
        "kill,pause,part-leader,part-one-way,power-all,torn,\
         eio-sync,bitflip-log,transfer,member-replace,backup",
        3,
        MANY_CLIENTS,
    ),
    (
        "queue+meta",
        "kill,pause,part-bridge,part-halves,power-all,\
         clock-bump,transfer,ns-kill,member-remove,backup",
        5,
        FEWER_CLIENTS,
    ),
    (
        "fifo+idem",
        "transfer,kill,part-one,enospc,power,bitflip-state,member-demote,backup",
        3,
        FEWER_CLIENTS,
    ),
    (
        "txn+broadcast",
        "kill,restart,part-leader,power-majority,fsfreeze,clock-strobe,transfer,backup",
        3,
        MANY_CLIENTS,
    ),
    (
        "delay+rebalance",
        "kill,transfer,clock-leap,reset,part-clients,power,ns-kill,member-demote,backup",
        3,
        FEWER_CLIENTS,
    ),
    TIERED,
];

const THRESHOLDS: Thresholds = Thresholds {
    operations: 150_000,
    faults: 50,
    classes: 12,
    leader_changes: 15,
    power_cycles: 8,
    lost_bytes: 1,
    membership_changes: 5,
    segment_rolls: 6,
    snapshots: 20,
    memory_mib: Some(4_096),
    operation_bytes: None,
    ..Thresholds::NONE
};

/// Removes earlier campaigns' runs: histories are large, and another version's results may be
/// unreadable. The latest runs that were not valid move to [`FAILED`].
fn clear(store: &Path) -> Result<()> {
    let Ok(entries) = fs::read_dir(store) else { return Ok(()) };
    let failed = store.join(FAILED);
    let mut has_failed = false;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let leg = |(workload, ..): &Composite| name.starts_with(&format!("{workload}-"));
        if name != "selftest" && !COMPOSITES.iter().chain(SHORT.composites).any(leg) {
            continue;
        }
        if name == "selftest" || is_valid(&path) {
            fs::remove_dir_all(&path).with_context(|| path.display().to_string())?;
            continue;
        }
        if !has_failed && failed.exists() {
            fs::remove_dir_all(&failed).with_context(|| failed.display().to_string())?;
        }
        has_failed = true;
        fs::create_dir_all(&failed)?;
        fs::rename(&path, failed.join(&*name)).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

/// Whether the latest run in a directory finished and was valid.
fn is_valid(leg: &Path) -> bool {
    let results = fs::read_to_string(leg.join("latest/results.json")).unwrap_or_default();
    let results: Value = serde_json::from_str(&results).unwrap_or_default();
    results["valid"] == "valid"
}

pub(super) fn ci(campaign: &Campaign, short: bool) -> Result<u8> {
    let began = Instant::now();
    let plan = if short { SHORT } else { FULL };
    let classes = plan.composites.iter().flat_map(|leg| leg.1.split(',')).flat_map(Class::of);
    if let Some(code) = campaign.unmet_needs(&classes.collect::<Vec<_>>())? {
        return Ok(code);
    }
    doctor::clean(&campaign.disks)?;
    clear(&campaign.store)?;
    fs::create_dir_all(&campaign.store)?;
    let simulation = (!short).then(|| Simulation::start(campaign)).transpose()?;
    let mut random = seeds(campaign);
    let mut done = Vec::new();
    let mut codes = vec![UNKNOWN; plan.composites.len()];
    for index in (0..plan.composites.len()).cycle() {
        let reached = plan.thresholds.are_reached(&Totals::of(&done));
        if is_conclusive(&codes, reached) || LIMIT < began.elapsed() {
            break;
        }
        if codes[index] == VALID && codes.contains(&UNKNOWN) {
            continue;
        }
        let (workload, nemesis, nodes, crowds) = plan.composites[index];
        let classic = plan.composites[index] == CLASSIC;
        let leg = RunSpec {
            classic,
            tiered: plan.composites[index] == TIERED,
            workload: workload.to_owned(),
            nemesis: nemesis.to_owned(),
            nodes,
            seconds: plan.seconds,
            interval: SHORT_INTERVAL,
            rate: if classic { CLASSIC_RATE } else { plan.rate },
            lanes: 1,
            crowds: Some(crowds),
            seed: random.random_range(0..1 << 32),
        };
        let ended = run(campaign, leg, Instant::now() + RUN_TIMEOUT)?;
        codes[index] = code_without_write_gaps(&ended);
        done.push(ended);
    }
    let totals = Totals::of(&done);
    print(&done, &totals);
    let results = serde_json::to_string_pretty(&totals)?;
    let path = campaign.store.join("ci.json");
    fs::write(&path, results).with_context(|| path.display().to_string())?;
    super::index::run(&campaign.store)?;
    codes.push(plan.thresholds.report(&totals));
    if let Some(simulation) = simulation {
        codes.extend([detect_injected_bugs(campaign)?, simulation.end()?]);
    }
    println!("total time: {:.0?}", began.elapsed());
    Ok(conclude(&[], codes))
}

/// Whether a run has failed, or each composite is valid and the thresholds are reached.
fn is_conclusive(codes: &[u8], thresholds_reached: bool) -> bool {
    let has_failed = codes.iter().any(|code| ![VALID, UNKNOWN].contains(code));
    has_failed || thresholds_reached && !codes.contains(&UNKNOWN)
}

/// Write gaps depend on the machine, so they are only reported here; `jepsen soak` bounds them.
fn code_without_write_gaps(done: &RunResult) -> u8 {
    let Some(judgement) = done.judgement.as_ref().filter(|_| done.is_only_slow()) else {
        return done.code;
    };
    println!("only a write gap was over its bound, which `jepsen ci` does not count");
    match (&judgement.harness, judgement.doubts().next()) {
        (Some(_), _) => HARNESS,
        (None, Some(_)) => UNKNOWN,
        (None, None) => VALID,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cli::thresholds::repeatable;

    fn enough() -> Totals {
        let classes = repeatable().take(12).map(|class| (class.name().to_owned(), 5));
        Totals {
            operations: 150_000,
            faults: classes.collect(),
            leader_changes: 15,
            power_cycles: 8,
            lost_bytes: 1,
            membership_changes: 5,
            segment_rolls: 6,
            snapshots: 20,
            ..Totals::default()
        }
    }

    #[test]
    fn only_a_lack_of_evidence_prolongs_the_campaign() {
        assert!(is_conclusive(&[VALID, VALID], true));
        assert!(!is_conclusive(&[VALID, VALID], false));
        assert!(!is_conclusive(&[VALID, UNKNOWN], true));
        for failure in [crate::exit::INVALID, HARNESS] {
            assert!(is_conclusive(&[failure, UNKNOWN], false));
        }
    }

    #[test]
    fn any_missed_threshold_is_inconclusive() {
        assert_eq!(THRESHOLDS.report(&enough()), 0);
        let less: [fn(&mut Totals); 10] = [
            |totals| totals.operations -= 1,
            |totals| totals.faults.values_mut().for_each(|count| *count = 4),
            |totals| drop(totals.faults.pop_first()),
            |totals| totals.leader_changes -= 1,
            |totals| totals.power_cycles -= 1,
            |totals| totals.lost_bytes = 0,
            |totals| totals.membership_changes -= 1,
            |totals| totals.segment_rolls -= 1,
            |totals| totals.snapshots -= 1,
            |totals| totals.memory_mib = 4_097,
        ];
        for less in less {
            let mut totals = enough();
            less(&mut totals);
            assert_eq!(THRESHOLDS.report(&totals), UNKNOWN, "{totals:?}");
        }
    }

    #[test]
    fn the_runs_name_known_faults_and_cover_every_workload() {
        let classes = |(_, nemesis, ..): &(&str, &'static str, u8, u32)| nemesis.split(',');
        for word in COMPOSITES.iter().chain(SHORT.composites).flat_map(classes) {
            assert!(!Class::of(word).is_empty(), "{word}");
        }
        let workloads: BTreeSet<_> = COMPOSITES.iter().flat_map(|leg| leg.0.split('+')).collect();
        assert_eq!(workloads.len(), 10);
    }

    #[test]
    fn each_workload_runs_under_its_main_threats() {
        // A word that ends in a hyphen matches all classes with that prefix.
        let threats = [
            ("queue", "kill pause part- power- clock- transfer"),
            (
                "log",
                "kill pause part-leader part-one-way power- torn eio- bitflip- member- transfer",
            ),
            ("offset", "kill pause part- power- transfer"),
            ("fifo", "kill part- transfer"),
            ("txn", "kill part- power- clock- transfer"),
            ("delay", "kill clock- transfer"),
            ("rebalance", "ns-"),
            ("idem", "kill part- transfer"),
            ("broadcast", "kill"),
            ("meta", "ns-"),
        ];
        for (workload, threats) in threats {
            let leg = COMPOSITES.iter().find(|leg| leg.0.split('+').any(|w| w == workload));
            let (_, nemesis, ..) = leg.expect("a run with this workload");
            let met: Vec<Class> = nemesis.split(',').flat_map(Class::of).collect();
            for threat in threats.split(' ') {
                let is = |name: &str| {
                    name == threat || threat.ends_with('-') && name.starts_with(threat)
                };
                assert!(met.iter().any(|class| is(class.name())), "{workload} without {threat}");
            }
        }
    }
}
