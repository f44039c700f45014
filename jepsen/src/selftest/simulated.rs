//! Injected bugs that are found by simulation. They show only when a disk keeps an arbitrary part
//! of its unsynced data, or with message timings that a real network does not produce.

use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result};

use super::place::Place;
use super::table::Simulated;
use crate::exit::{HARNESS, INVALID, UNKNOWN, VALID};

/// The maximum number of seeds per bug. One bug shows in only 3 of 200.
const MAX_SEEDS: u64 = 300;

/// The result of the search for one bug.
#[derive(Debug)]
pub struct Found {
    pub bug: &'static Simulated,
    /// The number of seeds simulated, which is also the last seed.
    pub seeds: u64,
    /// The violation that the last seed showed.
    pub shown: Option<String>,
    /// Whether that seed is valid without the bug. Checked only after a violation.
    pub right_without: Option<bool>,
    /// The simulation itself failed, so the search is incomplete.
    pub is_broken: bool,
    pub seconds: u64,
}

impl Found {
    #[must_use]
    pub fn is_caught(&self) -> bool {
        self.shown.is_some()
    }

    #[must_use]
    pub fn is_missed(&self) -> bool {
        !self.is_caught() && !self.is_broken
    }

    /// A one-line progress message.
    #[must_use]
    pub fn line(&self) -> String {
        let shown = self.shown.as_deref().unwrap_or("nothing");
        let word = match (self.is_caught(), self.is_broken) {
            (true, _) => "caught",
            (false, false) => "NOT CAUGHT",
            (false, true) => "harness failure",
        };
        format!(
            "{} {word}: simulated, seed {}: {shown}, {} s",
            self.bug.name, self.seeds, self.seconds
        )
    }
}

/// Tries seeds until the bug is detected, then repeats that seed without the bug.
pub(super) fn find(config: &Place, bug: &'static Simulated) -> Result<Found> {
    let began = Instant::now();
    let shown = None;
    let right_without = None;
    let is_broken = false;
    let mut found = Found { bug, seeds: 0, shown, right_without, is_broken, seconds: 0 };
    while found.shown.is_none()
        && !found.is_broken
        && found.seeds < MAX_SEEDS
        && config.until.is_none_or(|until| Instant::now() < until)
    {
        found.seeds += 1;
        let (code, stdout) = simulate(found.seeds, Some(bug.name))?;
        found.is_broken = ![VALID, INVALID, UNKNOWN].contains(&code);
        let shown = stdout
            .lines()
            .find_map(|line| line.split_once(": INVALID: "))
            .map(|(_, reason)| reason);
        let shown =
            shown.filter(|reason| code == INVALID && bug.shows.iter().any(|w| reason.contains(w)));
        found.shown = shown.map(|reason| reason.split(" (").next().unwrap_or(reason).to_owned());
    }
    if found.shown.is_some() && config.controls {
        found.right_without = Some(simulate(found.seeds, None)?.0 == VALID);
    }
    found.seconds = began.elapsed().as_secs();
    Ok(found)
}

/// Runs `jepsen sim`, and returns its exit code and output.
fn simulate(seed: u64, bug: Option<&str>) -> Result<(u8, String)> {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "TERM"]).arg(std::env::current_exe()?);
    command.args(["sim", "--seed", &seed.to_string()]);
    if let Some(bug) = bug {
        command.args(["--bug", bug]);
    }
    let output = command.stdin(Stdio::null()).stderr(Stdio::null()).output();
    let output = output.context("failed to start jepsen sim")?;
    let code = output.status.code().and_then(|code| u8::try_from(code).ok());
    Ok((code.unwrap_or(HARNESS), String::from_utf8_lossy(&output.stdout).into_owned()))
}
