//! `jepsen soak`: repeats every fault and scenario until the time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rand::RngExt;
use rand::rngs::StdRng;

use super::campaign::{
    BESIDE, Campaign, Done, Leg, MANY, SOME, Totals, conclude, print, run, seeds,
};
use super::floors::{Floors, repeatable};
use super::ledger::Ledger;
use crate::nemesis::{Class, SCENARIO, Scenario};

/// Workloads, on how many nodes, and how many times over there are clients.
type Work = (&'static str, u8, u32);

/// One run of a round.
#[derive(Debug, Clone, Copy)]
enum Part {
    /// Some classes of faults, as they come.
    Faults(Work),
    /// All scenarios that can be played there.
    Scenarios(Work),
}

/// What comes again and again: every workload, and every scenario. It takes about 19 minutes.
const ROUND: [Part; 10] = [
    Part::Faults(("log+offset", 3, MANY)),
    Part::Scenarios(("log+offset", 3, MANY)),
    Part::Faults(("queue+meta", 5, SOME)),
    Part::Faults(("fifo+idem+lite", 3, SOME)),
    Part::Scenarios(("meta", 3, MANY)),
    Part::Faults(("txn+broadcast", 3, MANY)),
    Part::Scenarios(("log", 5, MANY)),
    Part::Scenarios(("delay+queue", 3, SOME)),
    Part::Faults(("delay+rebalance", 3, SOME)),
    Part::Faults(("mix", 3, FEW)),
];
/// All workloads at once have enough clients.
const FEW: u32 = 1;
/// Work under faults of one run, in seconds.
const SECONDS: u64 = 115;
/// Between two faults, in seconds: a cluster that is always broken does little.
const INTERVAL: f32 = 1.5;
/// Requests per second that clients aim at: as many as a slow machine can serve, so that consumers
/// keep up with producers.
const RATE: u64 = 3_000;
/// A run that is shorter than this shows little.
const SECONDS_MIN: u64 = 40;
/// A run of scenarios has work for at least so many seconds, and for as long as they take.
const SCENARIOS_LEAST: u64 = 50;
/// What the longest run of scenarios takes.
const SCENARIOS_SECONDS: u64 = 300;
/// How often a replica comes back so late that it needs a snapshot, in one run: there is time for it.
const LATE: usize = 7;
/// Classes of faults in one run: each of them comes several times, beside each of the others.
const CLASSES: usize = 12;
/// What is left at the end is shorter, and has fewer: one in so many seconds, so that each can come.
const SECONDS_A_CLASS: u64 = 9;

/// What an hour has to reach.
const HOUR: Floors = Floors {
    operations: 5_000_000,
    faults: 1_000,
    classes: Class::ALL.len() as u64 - 1,
    faults_of_a_class: 10,
    times_a_scenario: 3,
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

/// How often each class came in runs of its own: what scenarios do on their way does not count.
fn came(done: &[Done]) -> BTreeMap<String, u64> {
    let mut came = BTreeMap::new();
    for run in done.iter().filter(|run| !run.leg.nemesis.starts_with(SCENARIO)) {
        for recovery in run.recoveries() {
            *came.entry(recovery.class.clone()).or_default() += 1;
        }
    }
    came
}

/// The classes of the next run: those that this workload has not seen, then those that came least often
/// so far, by lot among equals. Leaders are killed at a moment in every run, and what takes five nodes
/// comes wherever there are five. `upgrades`: whether there is another program to begin with.
fn draw(
    came: &BTreeMap<String, u64>,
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
        let times = came.get(class.name()).copied().unwrap_or(0);
        (!always, seen.contains(class.name()), times, random.random::<u64>())
    });
    classes.truncate(usize::try_from(seconds / SECONDS_A_CLASS).unwrap_or(CLASSES).min(CLASSES));
    classes
}

impl Part {
    /// What it runs, if there is time for it.
    fn leg(self, done: &[Done], random: &mut StdRng, left: u64, upgrades: bool) -> Option<Leg> {
        let ((workload, nodes, crowds), seconds, nemesis) = match self {
            Self::Faults(work) => {
                let seconds = left.min(SECONDS);
                let earlier = done.iter().map(|run| &run.leg).filter(|leg| leg.workload == work.0);
                let seen = earlier.flat_map(|leg| leg.nemesis.split(',')).collect();
                let classes = draw(&came(done), &seen, random, (work.1, seconds), upgrades);
                (work, seconds, classes.iter().map(|class| class.name().to_owned()).collect())
            }
            Self::Scenarios(_) if left < SCENARIOS_SECONDS => return None,
            Self::Scenarios(work) => (work, SCENARIOS_LEAST, scenarios(work)),
        };
        let nemesis: Vec<String> = nemesis;
        let (workload, nemesis) = (workload.to_owned(), nemesis.join(","));
        let seed = random.random_range(0..1 << 32);
        let (interval, rate, crowds) = (INTERVAL, RATE, Some(crowds));
        // A second fault on three nodes would take the majority.
        let lanes = if nodes < 5 { 1 } else { 2 };
        Some(Leg {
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
        })
    }
}

/// Those that take so many nodes, and that these workloads are for.
fn scenarios((workload, nodes, _): Work) -> Vec<String> {
    let fit = |one: &&Scenario| one.nodes() == nodes && one.workload() == workload;
    let times = |one: &Scenario| if *one == Scenario::SnapshotLag { LATE } else { 1 };
    let names = Scenario::ALL.iter().filter(fit);
    names.flat_map(|one| std::iter::repeat_n(one.proof(), times(one))).collect()
}

/// Seconds of work before the end. Where more would help, that is half as late again.
fn left(passed: Duration, time: Duration, helps: bool) -> u64 {
    let work = |time: Duration| time.saturating_sub(passed).as_secs().saturating_sub(BESIDE);
    let on_time = work(time);
    if on_time < SECONDS_MIN && helps { work(time + time / 2) } else { on_time }
}

/// Runs for so many minutes. Only an hour and more is compared with what it has to reach, and goes on
/// for a while if that takes longer on this machine.
pub(super) fn soak(campaign: &Campaign, minutes: u64, resume: bool) -> Result<u8> {
    let upgrades = campaign.prev_bin.is_some();
    if let Some(code) = campaign.lacks(&repeatable().collect::<Vec<_>>())? {
        return Ok(code);
    }
    let (mut ledger, mut done) = match resume {
        true => Ledger::resume(&campaign.store)?,
        false => (Ledger::create(&campaign.store)?, Vec::new()),
    };
    let mut random = seeds(campaign);
    let (began, time) = (Instant::now(), Duration::from_secs(minutes * 60));
    let enough = if minutes < 60 { &Floors::NONE } else { &HOUR };
    let earlier: Duration = done.iter().map(|run| run.took).sum();
    for part in ROUND.into_iter().cycle().skip(done.len()) {
        let is_well = done.iter().all(|run| run.code == 0);
        let helps = is_well && !enough.are_reached(&Totals::of(&done));
        let left = left(earlier + began.elapsed(), time, helps);
        if left < SECONDS_MIN && !done.is_empty() {
            break;
        }
        if let Some(leg) = part.leg(&done, &mut random, left.max(SECONDS_MIN), upgrades) {
            let most = Duration::from_secs(SCENARIOS_SECONDS.max(leg.seconds) + 2 * BESIDE);
            let run = run(campaign, leg, Instant::now() + most)?;
            ledger.add(&run)?;
            done.push(run);
        }
    }
    let totals = Totals::of(&done);
    print(&done, &totals);
    let path = campaign.store.join("soak.json");
    fs::write(&path, serde_json::to_string_pretty(&totals)?)
        .with_context(|| path.display().to_string())?;
    super::index::run(&campaign.store)?;
    ledger.finish()?;
    println!("minutes: {}", (earlier + began.elapsed()).as_secs() / 60);
    let codes = vec![enough.judge(&totals)];
    Ok(conclude(&done, codes))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_round_plays_every_scenario() {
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
    fn an_hour_may_take_half_as_long_again_where_that_helps() {
        let (hour, minutes) = (Duration::from_secs(3_600), |n: u64| Duration::from_secs(60 * n));
        for helps in [false, true] {
            assert_eq!(left(minutes(50), hour, helps), 600 - BESIDE);
        }
        assert_eq!(left(minutes(60), hour, false), 0);
        assert_eq!(left(minutes(60), hour, true), 1_800 - BESIDE);
        assert_eq!(left(minutes(90), hour, true), 0);
    }

    #[test]
    fn every_fault_comes_in_its_turn() {
        let (mut came, mut random) = (BTreeMap::new(), StdRng::seed_from_u64(1));
        let mut seen = vec![BTreeSet::new(); 6];
        for (workload, nodes) in [3, 5, 3, 3, 3, 3].into_iter().enumerate().cycle().take(18) {
            let drawn = draw(&came, &seen[workload], &mut random, (nodes, SECONDS), false);
            seen[workload].extend(drawn.iter().map(|class| class.name()));
            assert_eq!(drawn.len(), CLASSES);
            assert!(drawn.contains(&Class::Moment));
            assert_eq!(drawn.contains(&Class::PartRing), nodes == 5);
            drawn.iter().for_each(|class| *came.entry(class.name().to_owned()).or_default() += 3);
        }
        assert_eq!(came.len(), Class::ALL.len() - 1, "all but the upgrade");
        let short = draw(&came, &seen[0], &mut random, (3, SECONDS_MIN), false);
        assert_eq!(short.len(), 4, "there is no time for more");
        assert!(came.values().all(|times| 9 <= *times), "{came:?}");
        assert!(seen.iter().all(|seen| 30 <= seen.len()), "each workload sees most of them");
    }
}
