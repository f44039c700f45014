//! Executes runs in child processes, for campaigns and repeated runs.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::store::{LATEST, forget_latest};
use crate::exit::HARNESS;
use crate::judge::Judgement;

/// What came of one.
#[derive(Debug)]
pub struct Ended {
    /// Its exit code.
    pub code: u8,
    pub took: Duration,
    /// Absent if it did not come so far.
    pub judgement: Option<Judgement>,
}

/// `jepsen run` with these options. Its record is kept below `store`, and `log` gets what it says.
pub fn run_apart(
    options: impl IntoIterator<Item = String>,
    store: &Path,
    log: &File,
) -> Result<Ended> {
    // What an earlier run came to says nothing about this one.
    forget_latest(store)?;
    let began = Instant::now();
    // Ends in good order when this process is gone, however that ended.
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
        .context("this program, once more")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(HARNESS);
    Ok(Ended { code, took: began.elapsed(), judgement: judged(store) })
}

/// What the latest run below `store` came to, if it came so far.
#[must_use]
pub fn judged(store: &Path) -> Option<Judgement> {
    let results = fs::read_to_string(store.join(LATEST).join("results.json")).ok()?;
    serde_json::from_str(&results).ok()
}
