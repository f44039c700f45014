//! `jepsen shrink`: reduces a failing run to the faults that reproduce the failure.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;

use super::RunDir;
use crate::checker::{Kind, Results};
use crate::exit::USAGE;
use crate::nemesis::{Schedule, Step};
use crate::run::run_in_child;
use crate::shrink::minimal;

/// The file for the minimized schedule, in the run's directory.
const SHRUNK: &str = "shrunk.json";
/// The run's options that attempts replace. The schedule already contains the targets.
const REPLACED: [&str; 4] = ["--schedule", "--targets", "--store", "--keep"];
/// The directory for attempts, below the run's.
const ATTEMPTS: &str = "shrink";

/// The arguments of `jepsen shrink`.
#[derive(Debug, Clone, Args)]
pub(super) struct Shrink {
    /// The directory of an invalid run.
    dir: PathBuf,
    /// Maximum runs of each smaller schedule: thread and disk timing varies, so a failure does not
    /// reproduce every time.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    repeats: u32,
    /// How many of them must fail in the same way.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    shows: u32,
    /// Time limit in minutes, after which the smallest schedule so far is used.
    #[arg(long, default_value_t = 30)]
    time: u64,
}

pub(super) fn run(args: &Shrink) -> Result<u8> {
    let plan = RunDir::open(&args.dir)?.plan;
    let schedule = read::<Schedule>(&args.dir, "schedule.json")?;
    let kinds: BTreeSet<Kind> =
        read::<Results>(&args.dir, "results.json")?.kinds().into_keys().collect();
    let refused = if kinds.is_empty() {
        Some("it has no anomaly")
    } else if schedule.steps.is_empty() {
        Some("it has no fault schedule")
    } else if args.repeats < args.shows {
        Some("--shows exceeds --repeats")
    } else {
        None
    };
    if let Some(why) = refused {
        eprintln!("jepsen: cannot shrink {}: {why}", args.dir.display());
        return Ok(USAGE);
    }
    let attempt = Attempt {
        args,
        options: options(&plan.command).context("failed to parse the run's command line")?,
        kinds,
        until: Instant::now() + Duration::from_secs(args.time * 60),
    };
    let mut count = 0;
    let steps = minimal(&schedule.steps, |steps| {
        count += 1;
        attempt.reproduces(count, steps)
    })?;
    let path = args.dir.join(SHRUNK);
    let before = schedule.steps.len();
    let after = steps.len();
    fs::write(&path, serde_json::to_string_pretty(&Schedule { steps })?)
        .with_context(|| path.display().to_string())?;
    println!("{after} of {before} faults remain after trying {count} smaller schedules:");
    let options = shlex::try_join(attempt.options.iter().map(String::as_str))?;
    println!("jepsen run {options} --schedule {}", path.display());
    Ok(0)
}

fn read<T: serde::de::DeserializeOwned>(dir: &Path, name: &str) -> Result<T> {
    let path = dir.join(name);
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    serde_json::from_str(&text).with_context(|| path.display().to_string())
}

/// The options of a recorded `jepsen run`, without those that are replaced.
fn options(command: &str) -> Option<Vec<String>> {
    let mut kept = Vec::new();
    let mut words = shlex::split(command)?.into_iter().skip(2);
    while let Some(word) = words.next() {
        let name = word.split('=').next().unwrap_or_default();
        if !REPLACED.contains(&name) {
            kept.push(word);
        } else if name == word {
            // Skip its value, which is a separate argument.
            words.next();
        }
    }
    Some(kept)
}

struct Attempt<'a> {
    args: &'a Shrink,
    options: Vec<String>,
    kinds: BTreeSet<Kind>,
    until: Instant,
}

impl Attempt<'_> {
    /// Whether enough runs with these faults reproduce an anomaly of the original run. `None` if
    /// the time limit passes first.
    fn reproduces(&self, nth: usize, steps: &[Step]) -> Result<Option<bool>> {
        let store = self.args.dir.join(ATTEMPTS).join(nth.to_string());
        fs::create_dir_all(&store).with_context(|| store.display().to_string())?;
        let schedule = store.join("schedule.json");
        let text = serde_json::to_string_pretty(&Schedule { steps: steps.to_vec() })?;
        fs::write(&schedule, text).with_context(|| schedule.display().to_string())?;
        let log = File::create(store.join("jepsen.log"))?;
        let mut failures = 0;
        let mut left = self.args.repeats;
        while failures < self.args.shows && self.args.shows <= failures + left {
            if self.until < Instant::now() {
                return Ok(None);
            }
            left -= 1;
            let replaced = ["--keep", "never", "--schedule"].map(str::to_owned);
            let options = self.options.iter().cloned().chain(replaced);
            let options = options.chain([schedule.display().to_string()]);
            // An unfinished run reproduces nothing.
            let found = run_in_child(options, &store, &log)?.judgement;
            let kinds = found.map(|judgement| judgement.kinds()).unwrap_or_default();
            failures += u32::from(kinds.keys().any(|kind| self.kinds.contains(kind)));
        }
        let shows = self.args.shows <= failures;
        let word = if shows { "reproduced" } else { "not reproduced" };
        println!("{} faults: {word}", steps.len());
        Ok(Some(shows))
    }
}

#[cfg(test)]
mod tests {
    use super::options;

    #[test]
    fn options_are_replaced_with_their_values() {
        let command = "jepsen run -w log --store /a/b --targets leader --set 'a=b 4' --schedule=x";
        let kept = ["-w", "log", "--set", "a=b 4"].map(str::to_owned);
        assert_eq!(options(command), Some(kept.to_vec()));
    }
}
