//! `jepsen soak`: repeats every fault and scenario until the time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::campaign::{
    Campaign, FEWER_CLIENTS, MANY_CLIENTS, OVERHEAD_S, RunResult, RunSpec, Totals, conclude, print,
    run, seeds,
};
use super::checkpoint::Checkpoint;
use super::thresholds::{Thresholds, repeatable};
use crate::nemesis::{Class, SCENARIO, Scenario};

/// Workloads, number of nodes, and client multiplier.
type Work = (&'static str, u8, u32);

/// One run of a round.
#[derive(Debug, Clone, Copy)]
enum Part {
    /// A random schedule of some fault classes.
    Faults(Work),
    /// All scenarios for these workloads and nodes.
    Scenarios(Work),
}

/// The repeated sequence of runs, with every workload and scenario. It takes about 20 minutes.
const ROUND: [Part; 11] = [
    Part::Faults(("log+offset", 3, MANY_CLIENTS)),
    Part::Scenarios(("log+offset", 3, MANY_CLIENTS)),
    Part::Faults(("queue+meta", 5, FEWER_CLIENTS)),
    Part::Faults(("fifo+idem+lite", 3, FEWER_CLIENTS)),
    Part::Scenarios(("meta", 3, MANY_CLIENTS)),
    Part::Faults(("txn+broadcast", 3, MANY_CLIENTS)),
    Part::Scenarios(("log", 5, MANY_CLIENTS)),
    Part::Scenarios(("delay+queue", 3, FEWER_CLIENTS)),
    Part::Scenarios(("offset", 3, FEWER_CLIENTS)),
    Part::Faults(("delay+rebalance", 3, FEWER_CLIENTS)),
    Part::Faults(("mix", 3, MIX_CLIENTS)),
];
/// All workloads together have enough clients without a multiplier.
const MIX_CLIENTS: u32 = 1;
/// The duration of one run's workload under faults.
const SECONDS: u64 = 115;
/// The nemesis interval, in seconds. A cluster that is always under a fault does little work.
const INTERVAL: f32 = 1.5;
/// The target request rate: low enough for a slow machine, so that consumers keep up with
/// producers.
const RATE: u64 = 3_000;
/// The shortest useful run.
const SECONDS_MIN: u64 = 40;
/// The minimum duration of a scenario run's workload, which also lasts until the scenarios end.
const SCENARIOS_SECONDS_MIN: u64 = 50;
/// The duration of the longest scenario run.
const SCENARIOS_SECONDS: u64 = 300;
/// Repetitions of `snapshot-lag` in its run, which has time to spare.
const SNAPSHOT_LAG_REPEATS: usize = 7;
/// Fault classes per run, few enough that each occurs several times and next to each of the others.
const CLASSES: usize = 12;
/// A shorter final run gets one class per this many seconds, so that each can occur.
const SECONDS_PER_CLASS: u64 = 9;

/// The thresholds for a soak test of an hour.
const HOUR: Thresholds = Thresholds {
    operations: 5_000_000,
    faults: 1_000,
    classes: Class::ALL.len() as u64 - 1,
    faults_per_class: 10,
    runs_per_scenario: 3,
    leader_changes: 300,
    power_cycles: 150,
    blackouts: 30,
    lost_bytes: 1,
    membership_changes: 60,
    segment_rolls: 500,
    snapshots: 200,
    installs: 20,
    moments: 20,
    served_per_mille: 995,
    judged_ms: Some(120_000),
    memory_mib: Some(4_096),
    operation_bytes: Some(600),
    gaps_ms: &[("killed", 500), ("paused or cut off", 2_500), ("stopped or relieved", 200)],
    slower_percent: Some(500),
    unwanted_percent: Some(15),
};

/// Counts the faults of each class, excluding those that scenarios injected.
fn fault_counts(done: &[RunResult]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for run in done.iter().filter(|run| !run.leg.nemesis.starts_with(SCENARIO)) {
        for recovery in run.recoveries() {
            *counts.entry(recovery.class.clone()).or_default() += 1;
        }
    }
    counts
}

/// Chooses the next run's classes: first those that this workload has not seen, then the rarest so
/// far, with ties broken randomly. `moment` is in every run, and classes that need five nodes are
/// in every five-node run. `upgrades` is whether an earlier release is available.
fn draw(
    counts: &BTreeMap<String, u64>,
    seen: &BTreeSet<&str>,
    random: &mut StdRng,
    (nodes, seconds): (u8, u64),
    upgrades: bool,
) -> Vec<Class> {
    let fits = |class: &Class| {
        (upgrades || *class != Class::Upgrade) && (5 <= nodes || !class.needs_five())
    };
    let mut classes: Vec<Class> = Class::ALL.iter().copied().filter(fits).collect();
    classes.sort_by_cached_key(|class| {
        let always = class.needs_five() || *class == Class::Moment;
        let times = counts.get(class.name()).copied().unwrap_or(0);
        (!always, seen.contains(class.name()), times, random.random::<u64>())
    });
    classes.truncate(usize::try_from(seconds / SECONDS_PER_CLASS).unwrap_or(CLASSES).min(CLASSES));
    classes
}

impl Part {
    /// The next run's parameters, or `None` if it does not fit in the time left.
    fn spec(
        self,
        done: &[RunResult],
        random: &mut StdRng,
        left: u64,
        upgrades: bool,
    ) -> Option<RunSpec> {
        let ((workload, nodes, crowds), seconds, nemesis) = match self {
            Self::Faults(work) => {
                let seconds = left.min(SECONDS);
                let earlier = done.iter().map(|run| &run.leg).filter(|leg| leg.workload == work.0);
                let seen = earlier.flat_map(|leg| leg.nemesis.split(',')).collect();
                let classes = draw(&fault_counts(done), &seen, random, (work.1, seconds), upgrades);
                (work, seconds, classes.iter().map(|class| class.name().to_owned()).collect())
            }
            Self::Scenarios(_) if left < SCENARIOS_SECONDS => return None,
            Self::Scenarios(work) => (work, SCENARIOS_SECONDS_MIN, scenarios(work)),
        };
        let nemesis: Vec<String> = nemesis;
        let workload = workload.to_owned();
        let nemesis = nemesis.join(",");
        let seed = random.random_range(0..1 << 32);
        let interval = INTERVAL;
        let rate = RATE;
        let crowds = Some(crowds);
        // A second fault on three nodes would take the majority.
        let lanes = if nodes < 5 { 1 } else { 2 };
        Some(RunSpec {
            workload,
            nemesis,
            nodes,
            seconds,
            interval,
            rate,
            lanes,
            crowds,
            seed,
            classic: false,
            tiered: false,
        })
    }
}

/// The scenarios for these workloads and this number of nodes.
fn scenarios((workload, nodes, _): Work) -> Vec<String> {
    let fit = |one: &&Scenario| one.nodes() == nodes && one.workload() == workload;
    let times =
        |one: &Scenario| if *one == Scenario::SnapshotLag { SNAPSHOT_LAG_REPEATS } else { 1 };
    let names = Scenario::ALL.iter().filter(fit);
    names.flat_map(|one| std::iter::repeat_n(one.proof(), times(one))).collect()
}

/// The seconds of workload left. With `may_extend`, the time limit grows by half once it is
/// reached.
fn left(passed: Duration, time: Duration, may_extend: bool) -> u64 {
    let work = |time: Duration| time.saturating_sub(passed).as_secs().saturating_sub(OVERHEAD_S);
    let on_time = work(time);
    if on_time < SECONDS_MIN && may_extend { work(time + time / 2) } else { on_time }
}

/// Runs for `minutes`. Thresholds apply only from an hour on, and a slow machine gets extra time to
/// reach them.
pub(super) fn soak(campaign: &Campaign, minutes: u64, resume: bool) -> Result<u8> {
    let upgrades = campaign.prev_bin.is_some();
    if let Some(code) = campaign.unmet_needs(&repeatable().collect::<Vec<_>>())? {
        return Ok(code);
    }
    let (mut checkpoint, mut done) = if resume {
        Checkpoint::resume(&campaign.store)?
    } else {
        (Checkpoint::create(&campaign.store)?, Vec::new())
    };
    let mut random = seeds(campaign);
    let began = Instant::now();
    let time = Duration::from_secs(minutes * 60);
    let required = if minutes < 60 { &Thresholds::NONE } else { &HOUR };
    let earlier: Duration = done.iter().map(|run| run.took).sum();
    for part in ROUND.into_iter().cycle().skip(done.len()) {
        let all_valid = done.iter().all(|run| run.code == 0);
        let may_extend = all_valid && !required.are_reached(&Totals::of(&done));
        let left = left(earlier + began.elapsed(), time, may_extend);
        if left < SECONDS_MIN && !done.is_empty() {
            break;
        }
        if let Some(leg) = part.spec(&done, &mut random, left.max(SECONDS_MIN), upgrades) {
            let timeout = Duration::from_secs(SCENARIOS_SECONDS.max(leg.seconds) + 2 * OVERHEAD_S);
            let run = run(campaign, leg, Instant::now() + timeout)?;
            checkpoint.add(&run)?;
            done.push(run);
        }
    }
    let totals = Totals::of(&done);
    print(&done, &totals);
    let path = campaign.store.join("soak.json");
    fs::write(&path, serde_json::to_string_pretty(&totals)?)
        .with_context(|| path.display().to_string())?;
    super::index::run(&campaign.store)?;
    checkpoint.finish()?;
    println!("minutes: {}", (earlier + began.elapsed()).as_secs() / 60);
    let codes = vec![required.report(&totals)];
    Ok(conclude(&done, codes))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_round_runs_every_scenario() {
        let mut played: Vec<String> = Vec::new();
        for part in ROUND {
            if let Part::Scenarios(work) = part {
                played.extend(scenarios(work));
            }
        }
        played.sort_unstable();
        played.dedup();
        let mut all: Vec<String> = Scenario::ALL.iter().map(|one| one.proof()).collect();
        all.sort_unstable();
        assert_eq!(played, all);
    }

    #[test]
    fn a_soak_may_be_extended_by_half() {
        let hour = Duration::from_secs(3_600);
        let minutes = |n: u64| Duration::from_secs(60 * n);
        for may_extend in [false, true] {
            assert_eq!(left(minutes(50), hour, may_extend), 600 - OVERHEAD_S);
        }
        assert_eq!(left(minutes(60), hour, false), 0);
        assert_eq!(left(minutes(60), hour, true), 1_800 - OVERHEAD_S);
        assert_eq!(left(minutes(90), hour, true), 0);
    }

    #[test]
    fn classes_are_drawn_evenly() {
        let mut counts = BTreeMap::new();
        let mut random = StdRng::seed_from_u64(1);
        let mut seen = vec![BTreeSet::new(); 6];
        for (workload, nodes) in [3, 5, 3, 3, 3, 3].into_iter().enumerate().cycle().take(18) {
            let drawn = draw(&counts, &seen[workload], &mut random, (nodes, SECONDS), false);
            seen[workload].extend(drawn.iter().map(|class| class.name()));
            assert_eq!(drawn.len(), CLASSES);
            assert!(drawn.contains(&Class::Moment));
            assert_eq!(drawn.contains(&Class::PartRing), nodes == 5);
            drawn.iter().for_each(|class| *counts.entry(class.name().to_owned()).or_default() += 3);
        }
        assert_eq!(counts.len(), Class::ALL.len() - 1, "all but the upgrade");
        let short = draw(&counts, &seen[0], &mut random, (3, SECONDS_MIN), false);
        assert_eq!(short.len(), 4, "there is no time for more");
        assert!(counts.values().all(|times| 9 <= *times), "{counts:?}");
        assert!(seen.iter().all(|seen| 30 <= seen.len()), "each workload sees most of them");
    }
}
