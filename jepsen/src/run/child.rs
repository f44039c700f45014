//! Executes runs in child processes, for campaigns and repeated runs.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::store::{LATEST, unlink_latest};
use crate::checker::Results;
use crate::exit::HARNESS;

/// The result of a run in a child process.
#[derive(Debug)]
pub struct ChildRun {
    /// The process's exit code.
    pub code: u8,
    pub took: Duration,
    /// `None` if the run ended before it was checked.
    pub judgement: Option<Results>,
}

/// Executes `jepsen run` with these options. Results go below `store`, and its output to `log`.
pub fn run_in_child(
    options: impl IntoIterator<Item = String>,
    store: &Path,
    log: &File,
) -> Result<ChildRun> {
    // An earlier run's results must not be mistaken for this one's.
    unlink_latest(store)?;
    let began = Instant::now();
    // The child gets SIGTERM when this process exits, for any reason.
    let status = Command::new("setpriv")
        .args(["--pdeathsig", "TERM"])
        .arg(std::env::current_exe()?)
        .arg("run")
        .args(options)
        .arg("--store")
        .arg(store)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?)
        .status()
        .context("failed to start jepsen run")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(HARNESS);
    Ok(ChildRun { code, took: began.elapsed(), judgement: latest_results(store) })
}

/// The results of the latest run below `store`, if it was checked.
#[must_use]
pub fn latest_results(store: &Path) -> Option<Results> {
    let results = fs::read_to_string(store.join(LATEST).join("results.json")).ok()?;
    serde_json::from_str(&results).ok()
}
