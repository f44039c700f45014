//! Executes the self-test's runs with the configured parallelism, each with its own seed.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::Path;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context, Result};

use super::place::Place;
use super::simulated;
use super::summary::{Outcome, Report, Tried};
use super::table::{Case, Setup, Simulated};
use crate::exit::{HARNESS, UNKNOWN};
use crate::run::run_apart;

/// Faults come fast: runs are short.
const INTERVAL: &str = "0.6";
/// A cluster that lost what was flushed lazily stands still for half a minute before it goes on.
const FINAL_S: u64 = 45;
/// Starting, draining and judging, at most, in seconds.
const BESIDE_S: u64 = 100;

/// What is to be run.
#[derive(Debug, Clone, Copy)]
enum Job {
    /// With the bug, or with the unsafe setting.
    Wrong(&'static Case),
    /// Without it.
    Right(Setup),
    Simulated(&'static Simulated),
}

/// Runs each case, and where it is asked for each of their setups once without any bug; then what is
/// found by simulation.
pub fn run(
    place: &Place,
    cases: &[&'static Case],
    simulated: &[&'static Simulated],
) -> Result<Report> {
    // Who loses power stands still for half a minute: nobody is to wait for that alone at the end.
    let mut cases = cases.to_vec();
    cases.sort_by_key(|case| !case.setup.nemesis.starts_with("power"));
    let mut jobs: VecDeque<Job> = cases.iter().copied().map(Job::Wrong).collect();
    let mut setups: Vec<Setup> = Vec::new();
    for case in cases.iter().filter(|_| place.controls) {
        // What makes a control wrong is a setting.
        let set = if case.is_control() { &[] } else { case.setup.set };
        let right = Setup { set, ..case.setup };
        if !setups.contains(&right) {
            setups.push(right);
        }
    }
    jobs.extend(setups.into_iter().map(Job::Right));
    jobs.extend(simulated.iter().copied().map(Job::Simulated));
    fs::create_dir_all(&place.store).with_context(|| place.store.display().to_string())?;
    let (jobs, report) = (Mutex::new(jobs), Mutex::new(Report::default()));
    let work = || -> Result<()> {
        loop {
            let Some(job) = jobs.lock().expect("no holder panics").pop_front() else {
                return Ok(());
            };
            match job {
                Job::Wrong(case) => {
                    let outcome = wrong(place, case)?;
                    println!("{}", outcome.line());
                    report.lock().expect("no holder panics").outcomes.push(outcome);
                }
                Job::Right(setup) => {
                    let tried = one(place, &setup, None, first(place))?;
                    println!("{} without a bug: {}", setup.name(), tried.verdict());
                    report.lock().expect("no holder panics").controls.push((setup, tried));
                }
                Job::Simulated(bug) => {
                    let found = simulated::find(place, bug)?;
                    println!("{}", found.line());
                    report.lock().expect("no holder panics").simulated.push(found);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..place.jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("a worker returns"))
    })?;
    Ok(report.into_inner().expect("no holder panics"))
}

fn first(place: &Place) -> u64 {
    place.seeds.first().copied().unwrap_or(1)
}

/// Seed after seed, until it is found.
fn wrong(place: &Place, case: &'static Case) -> Result<Outcome> {
    let bug = (!case.is_control()).then_some(case.name);
    let mut outcome = Outcome { case, tries: Vec::new() };
    for seed in place.seeds.iter().copied().chain(place.seeds.is_empty().then_some(1)) {
        outcome.tries.push(one(place, &case.setup, bug, seed)?);
        if outcome.is_caught() || place.until.is_some_and(|until| until <= Instant::now()) {
            break;
        }
    }
    Ok(outcome)
}

fn one(place: &Place, setup: &Setup, bug: Option<&str>, seed: u64) -> Result<Tried> {
    let name = format!("{}-{}-{seed}", bug.unwrap_or("right"), setup.name());
    let store = place.store.join(name);
    fs::create_dir_all(&store).with_context(|| store.display().to_string())?;
    let log = File::create(store.join("jepsen.log"))?;
    let left = place.until.map(|until| until.saturating_duration_since(Instant::now()).as_secs());
    let limit = left.unwrap_or(u64::MAX).clamp(1, setup.seconds + BESIDE_S);
    let mut options = vec![
        ("--workload", setup.workload.to_owned()),
        ("--nemesis", setup.nemesis.to_owned()),
        ("--nemesis-interval", INTERVAL.to_owned()),
        ("--keep", "never".to_owned()),
        ("--nodes", setup.nodes.to_string()),
        ("--time", setup.seconds.to_string()),
        ("--rate", setup.rate.to_string()),
        ("--seed", seed.to_string()),
        ("--final-time-limit", FINAL_S.to_string()),
        ("--time-limit", limit.to_string()),
        ("--disks", path(&place.disks)),
    ];
    if !setup.schedule.is_empty() {
        let schedule = store.join("faults.json");
        fs::write(&schedule, setup.schedule)?;
        options.push(("--schedule", path(&schedule)));
    }
    options.extend(place.bin.iter().map(|bin| ("--bin", path(bin))));
    options.extend(setup.set.iter().map(|set| ("--set", (*set).to_owned())));
    options.extend(bug.map(|bug| ("--set", format!("fault.bug={bug}"))));
    let options = options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
    let ended = run_apart(options, &store, &log)?;
    // One that was cut short because the time for all is over did not fail.
    let is_late = place.until.is_some_and(|until| until <= Instant::now());
    let code = if is_late && ended.code == HARNESS { UNKNOWN } else { ended.code };
    Ok(Tried { seed, code, seconds: ended.took.as_secs(), judgement: ended.judgement, store })
}

fn path(path: &Path) -> String {
    path.display().to_string()
}
