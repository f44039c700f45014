//! Names and ownership of a run's scratch directory and cgroups, and detection of stale directories.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// What everything that a run makes is called.
const PREFIX: &str = "rj-";

/// The directory of a run's disks.
#[must_use]
pub fn scratch(disks: &Path, run: &str) -> PathBuf {
    disks.join(format!("{PREFIX}{run}"))
}

/// How the names of a run's control groups begin.
#[must_use]
pub(super) fn groups(run: &str) -> String {
    format!("{PREFIX}{run}-")
}

/// Whether a name is that of a run's directory, with the process that made it.
#[must_use]
fn is_run(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// A process, so that another one of the same number is not taken for it: its number and when it
/// began.
pub(super) fn identity(pid: u32) -> Result<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // Behind the name, which may hold anything: the state is field 3, the start field 22.
    let rest = stat.rsplit_once(')').context("a process has a name")?.1;
    let start = rest.split_whitespace().nth(19).context("a process has begun")?;
    Ok(format!("{pid} {start}"))
}

/// Directories of runs below `disks` whose process is gone.
pub fn stale(disks: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(disks).with_context(|| disks.display().to_string())? {
        let entry = entry?;
        if !is_run(&entry.file_name().to_string_lossy()) {
            continue;
        }
        let owner = fs::read_to_string(entry.path().join("owner")).unwrap_or_default();
        let pid = owner.split(' ').next().and_then(|pid| pid.parse().ok());
        let lives = pid.and_then(|pid| identity(pid).ok()).is_some_and(|now| now == owner);
        if !lives {
            found.push(entry.path());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_living_process_made_is_not_stale() {
        let disks = tempfile::tempdir().expect("a directory");
        let make = |name: &str, owner: &str| {
            fs::create_dir(disks.path().join(name)).expect("a directory");
            fs::write(disks.path().join(name).join("owner"), owner).expect("a file");
        };
        make("rj-mine", &identity(std::process::id()).expect("this process"));
        make("rj-older", &format!("{} 1", std::process::id()));
        make("rj-nobody", "");
        make("others", "");
        let mut found = stale(disks.path()).expect("a list");
        found.sort();
        assert_eq!(found, ["rj-nobody", "rj-older"].map(|name| disks.path().join(name)));
    }
}
