//! `jepsen selftest`: verifies that the suite detects injected bugs.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;

use crate::exit::USAGE;
use crate::selftest::{self, CASES, Case, FAST, Place, SIMULATED, Simulated};

/// The arguments of `jepsen selftest`.
#[derive(Debug, Clone, Args)]
pub(super) struct Selftest {
    /// Bugs and positive controls by name, such as B07 or PC1 [default: all].
    names: Vec<String>,
    /// Only the fast cases.
    #[arg(long, conflicts_with = "names")]
    fast: bool,
    /// Seeds to try for each bug until it is detected, comma-separated.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 2, 3])]
    seeds: Vec<u64>,
    /// Parallel runs.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=2))]
    jobs: u8,
    /// Directory of `broker` and `namesrv` [default: that of this binary]. Release builds have no
    /// injectable bugs.
    #[arg(long)]
    bin: Option<PathBuf>,
    /// Directory for the results of runs.
    #[arg(long, default_value = "store/selftest")]
    store: PathBuf,
    /// Directory for the nodes' disks.
    #[arg(long, default_value = "/dev/shm")]
    disks: PathBuf,
    /// Prints the results as JSON.
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &Selftest) -> Result<u8> {
    let known = |name: &str| {
        CASES.iter().any(|case| case.name == name) || SIMULATED.iter().any(|bug| bug.name == name)
    };
    if let Some(unknown) = args.names.iter().find(|name| !known(name)) {
        eprintln!(
            "jepsen: no bug or control is named {unknown}; expected one of {}",
            all().join(", ")
        );
        return Ok(USAGE);
    }
    let wanted = |name: &str| {
        if args.fast {
            FAST.contains(&name)
        } else {
            args.names.is_empty() || args.names.iter().any(|wanted| wanted == name)
        }
    };
    let config = Place {
        bin: args.bin.clone(),
        store: args.store.clone(),
        disks: args.disks.clone(),
        jobs: args.jobs.into(),
        seeds: args.seeds.clone(),
        controls: true,
        until: None,
    };
    conclude(&config, &wanted, args.json)
}

/// Runs the fast cases in about a minute, without control runs: the runs of `ci` serve as those.
/// Prints the results, and returns the exit code of `jepsen selftest`.
pub(super) fn fast(config: &Place) -> Result<u8> {
    let config = Place { controls: false, ..config.clone() };
    conclude(&config, &|name| FAST.contains(&name), false)
}

fn conclude(config: &Place, wanted: &dyn Fn(&str) -> bool, json: bool) -> Result<u8> {
    let cases: Vec<&'static Case> = CASES.iter().filter(|case| wanted(case.name)).collect();
    let simulated: Vec<&'static Simulated> =
        SIMULATED.iter().filter(|bug| wanted(bug.name)).collect();
    let mut report = selftest::run(config, &cases, &simulated)?;
    report.sort();
    let results = report.json();
    let file = config.store.join("selftest.json");
    fs::write(&file, serde_json::to_string_pretty(&results)?)
        .with_context(|| file.display().to_string())?;
    if json {
        println!("{results}");
    } else {
        println!("{}", report.table());
    }
    let (passed, failed) = report.counts();
    println!("{passed} passed, {failed} failed, 0 skipped");
    Ok(report.code())
}

fn all() -> Vec<&'static str> {
    let mut names: Vec<&str> = CASES.iter().map(|case| case.name).collect();
    names.extend(SIMULATED.iter().map(|bug| bug.name));
    names.sort_unstable();
    names
}
