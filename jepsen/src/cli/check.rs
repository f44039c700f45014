//! `jepsen check`: runs the checkers again on recorded runs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::RunDir;
use crate::checker::{CHECKERS, Results, Slice, Validity, check_with, slice};
use crate::exit::{HARNESS, INVALID, UNKNOWN, USAGE, VALID};
use crate::report;

pub(super) fn run(dirs: &[PathBuf], only: &[String], json: bool, dry_run: bool) -> Result<u8> {
    if let Some(unknown) = only.iter().find(|name| !CHECKERS.contains(&name.as_str())) {
        eprintln!("jepsen: no checker is named {unknown}; expected one of {}", CHECKERS.join(", "));
        return Ok(USAGE);
    }
    let mut codes = Vec::new();
    for dir in dirs {
        match check(dir, only, dry_run) {
            Ok(results) if json => {
                println!("{}", serde_json::to_string(&results)?);
                codes.push(code(&results));
            }
            Ok(results) => {
                println!("{results}");
                codes.push(code(&results));
            }
            Err(error) => {
                eprintln!("jepsen: {}: {error:#}", dir.display());
                codes.push(HARNESS);
            }
        }
    }
    let passed = codes.iter().filter(|code| **code == 0).count();
    let failed = codes.len() - passed;
    if !json {
        println!("{passed} passed, {failed} failed, 0 skipped");
    }
    Ok(worst(&codes))
}

pub(super) fn code(results: &Results) -> u8 {
    match results.valid {
        Validity::Valid => VALID,
        Validity::Invalid => INVALID,
        Validity::Unknown if results.harness.is_some() => HARNESS,
        Validity::Unknown => UNKNOWN,
    }
}

/// The most severe exit code: invalid, then harness failure, then unknown.
pub(super) fn worst(codes: &[u8]) -> u8 {
    // Any other exit code is a harness failure.
    let known = |code: &u8| if *code <= UNKNOWN { *code } else { HARNESS };
    let codes: Vec<u8> = codes.iter().map(known).collect();
    [INVALID, HARNESS, UNKNOWN].into_iter().find(|code| codes.contains(code)).unwrap_or(VALID)
}

pub(super) fn check(dir: &Path, only: &[String], dry_run: bool) -> Result<Results> {
    let run = RunDir::open(dir)?;
    let results = check_with(&run.plan, &run.record, only);
    // The results of a subset of the checkers are not a verdict on the run.
    if dry_run || !only.is_empty() {
        return Ok(results);
    }
    let mut slices: Vec<Slice> = Vec::new();
    if results.examples().next().is_some() {
        let events = run.events()?;
        slices.extend(results.examples().map(|anomaly| slice(&events, anomaly)));
    }
    let text = serde_json::to_string_pretty(&results)?;
    write(&dir.join("results.json"), &text)?;
    let page = report::page(&run.plan, &run.record, &results, &slices);
    write(&dir.join("report.html"), &page)?;
    let anomalies = dir.join("anomalies");
    if anomalies.exists() {
        // Remove the slices of an earlier check.
        fs::remove_dir_all(&anomalies).with_context(|| anomalies.display().to_string())?;
    }
    if !slices.is_empty() {
        fs::create_dir(&anomalies).with_context(|| anomalies.display().to_string())?;
    }
    for (nth, slice) in slices.iter().enumerate() {
        let name = anomalies.join(format!("{}-{nth}.json", slice.anomaly.kind));
        write(&name, &serde_json::to_string_pretty(slice)?)?;
    }
    Ok(results)
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::worst;

    #[test]
    fn the_most_severe_exit_code_wins() {
        assert_eq!(worst(&[0, 0]), 0);
        assert_eq!(worst(&[0, 2]), 2);
        assert_eq!(worst(&[2, 3, 0]), 3);
        assert_eq!(worst(&[3, 1, 2]), 1);
        assert_eq!(worst(&[0, 101]), 3, "a panic is a harness failure");
    }
}
