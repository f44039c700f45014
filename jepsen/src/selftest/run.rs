//! Executes the self-test's runs with the configured parallelism, each with its own seed.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use parking_lot::Mutex;

use super::place::Place;
use super::simulated;
use super::summary::{Outcome, Report, SeedResult};
use super::table::{Case, Setup, Simulated};
use crate::exit::{HARNESS, UNKNOWN};
use crate::run::run_in_child;

/// A short nemesis interval, since runs are short.
const INTERVAL: &str = "0.6";
/// A cluster that lost lazily flushed data stalls for half a minute before it recovers.
const FINAL_READS_S: u64 = 45;
/// The maximum time for startup, draining and checking, in seconds.
const OVERHEAD_S: u64 = 100;

#[derive(Debug, Clone, Copy)]
enum Job {
    /// A run with the bug or the unsafe setting.
    Case(&'static Case),
    /// A run without it.
    Control(Setup),
    Simulated(&'static Simulated),
}

/// Runs each case, then a control run for each distinct setup if requested, then the simulations.
pub fn run(
    config: &Place,
    cases: &[&'static Case],
    simulated: &[&'static Simulated],
) -> Result<Report> {
    // Power failures stall for half a minute, so they start first and overlap the other runs.
    let mut cases = cases.to_vec();
    cases.sort_by_key(|case| !case.setup.nemesis.starts_with("power"));
    let mut jobs: VecDeque<Job> = cases.iter().copied().map(Job::Case).collect();
    let mut setups: Vec<Setup> = Vec::new();
    for case in cases.iter().filter(|_| config.controls) {
        // A positive control's fault is its setting, so remove that.
        let set = if case.is_control() { &[] } else { case.setup.set };
        let control = Setup { set, ..case.setup };
        if !setups.contains(&control) {
            setups.push(control);
        }
    }
    jobs.extend(setups.into_iter().map(Job::Control));
    jobs.extend(simulated.iter().copied().map(Job::Simulated));
    fs::create_dir_all(&config.store).with_context(|| config.store.display().to_string())?;
    let jobs = Mutex::new(jobs);
    let report = Mutex::new(Report::default());
    let work = || -> Result<()> {
        loop {
            let Some(job) = jobs.lock().pop_front() else {
                return Ok(());
            };
            match job {
                Job::Case(case) => {
                    let outcome = run_case(config, case)?;
                    println!("{}", outcome.line());
                    report.lock().outcomes.push(outcome);
                }
                Job::Control(setup) => {
                    let tried = run_once(config, &setup, None, first_seed(config))?;
                    println!("{} without a bug: {}", setup.name(), tried.verdict());
                    report.lock().controls.push((setup, tried));
                }
                Job::Simulated(bug) => {
                    let found = simulated::find(config, bug)?;
                    println!("{}", found.line());
                    report.lock().simulated.push(found);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..config.jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("no worker panics"))
    })?;
    Ok(report.into_inner())
}

fn first_seed(config: &Place) -> u64 {
    config.seeds.first().copied().unwrap_or(1)
}

/// Tries each seed until the bug is detected.
fn run_case(config: &Place, case: &'static Case) -> Result<Outcome> {
    let bug = (!case.is_control()).then_some(case.name);
    let mut outcome = Outcome { case, tries: Vec::new() };
    for seed in config.seeds.iter().copied().chain(config.seeds.is_empty().then_some(1)) {
        outcome.tries.push(run_once(config, &case.setup, bug, seed)?);
        if outcome.is_caught() || config.until.is_some_and(|until| until <= Instant::now()) {
            break;
        }
    }
    Ok(outcome)
}

fn run_once(config: &Place, setup: &Setup, bug: Option<&str>, seed: u64) -> Result<SeedResult> {
    let name = format!("{}-{}-{seed}", bug.unwrap_or("right"), setup.name());
    let store = config.store.join(name);
    fs::create_dir_all(&store).with_context(|| store.display().to_string())?;
    let log = File::create(store.join("jepsen.log"))?;
    let left = config.until.map(|until| until.saturating_duration_since(Instant::now()).as_secs());
    let limit = left.unwrap_or(u64::MAX).clamp(1, setup.seconds + OVERHEAD_S);
    let mut options = vec![
        ("--workload", setup.workload.to_owned()),
        ("--nemesis", setup.nemesis.to_owned()),
        ("--nemesis-interval", INTERVAL.to_owned()),
        ("--keep", "never".to_owned()),
        ("--nodes", setup.nodes.to_string()),
        ("--time", setup.seconds.to_string()),
        ("--rate", setup.rate.to_string()),
        ("--seed", seed.to_string()),
        ("--final-time-limit", FINAL_READS_S.to_string()),
        ("--time-limit", limit.to_string()),
        ("--disks", path(&config.disks)),
    ];
    if !setup.schedule.is_empty() {
        let schedule = store.join("faults.json");
        fs::write(&schedule, setup.schedule)?;
        options.push(("--schedule", path(&schedule)));
    }
    options.extend(config.bin.iter().map(|bin| ("--bin", path(bin))));
    options.extend(setup.set.iter().map(|set| ("--set", (*set).to_owned())));
    options.extend(bug.map(|bug| ("--set", format!("fault.bug={bug}"))));
    let options = options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
    let ended = run_in_child(options, &store, &log)?;
    // A run that the overall deadline cut short is inconclusive, not a harness failure.
    let is_late = config.until.is_some_and(|until| until <= Instant::now());
    let code = if is_late && ended.code == HARNESS { UNKNOWN } else { ended.code };
    Ok(SeedResult { seed, code, seconds: ended.took.as_secs(), judgement: ended.judgement, store })
}

fn path(path: &Path) -> String {
    path.display().to_string()
}
