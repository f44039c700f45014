//! Injected bugs that are found by simulation. They show only when a disk keeps an arbitrary part
//! of its unsynced data, or with message timings that a real network does not produce.

use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result};

use super::place::Place;
use super::table::Simulated;
use crate::exit::{HARNESS, INVALID, UNKNOWN, VALID};

/// Groups that are simulated until a bug shows, at most: one shows in three of 200.
const SEEDS: u64 = 300;

/// What came of one.
#[derive(Debug)]
pub struct Found {
    pub bug: &'static Simulated,
    /// How many groups were simulated with it; the seed of the last one.
    pub seeds: u64,
    /// What was seen in that one.
    pub shown: Option<String>,
    /// Whether the same group is right without the bug; not asked unless something was seen.
    pub right_without: Option<bool>,
    /// The simulation itself failed, so that nothing was looked for.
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

    /// For people who wait.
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

/// Seed after seed, until it is found; then that seed once more, without it.
pub(super) fn find(place: &Place, bug: &'static Simulated) -> Result<Found> {
    let began = Instant::now();
    let (shown, right_without, is_broken) = (None, None, false);
    let mut found = Found { bug, seeds: 0, shown, right_without, is_broken, seconds: 0 };
    while found.shown.is_none()
        && !found.is_broken
        && found.seeds < SEEDS
        && place.until.is_none_or(|until| Instant::now() < until)
    {
        found.seeds += 1;
        let (code, said) = simulate(found.seeds, Some(bug.name))?;
        found.is_broken = ![VALID, INVALID, UNKNOWN].contains(&code);
        let shown = said.lines().find_map(|line| line.split_once(": INVALID: ")).map(|it| it.1);
        let shown = shown.filter(|it| code == INVALID && bug.shows.iter().any(|w| it.contains(w)));
        found.shown = shown.map(|it| it.split(" (").next().unwrap_or(it).to_owned());
    }
    if found.shown.is_some() && place.controls {
        found.right_without = Some(simulate(found.seeds, None)?.0 == VALID);
    }
    found.seconds = began.elapsed().as_secs();
    Ok(found)
}

/// The exit code of `jepsen sim`, and what it says.
fn simulate(seed: u64, bug: Option<&str>) -> Result<(u8, String)> {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "TERM"]).arg(std::env::current_exe()?);
    command.args(["sim", "--seed", &seed.to_string()]);
    if let Some(bug) = bug {
        command.args(["--bug", bug]);
    }
    let output = command.stdin(Stdio::null()).stderr(Stdio::null()).output();
    let output = output.context("this program, once more")?;
    let code = output.status.code().and_then(|code| u8::try_from(code).ok());
    Ok((code.unwrap_or(HARNESS), String::from_utf8_lossy(&output.stdout).into_owned()))
}
