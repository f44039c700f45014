//! Names and ownership of a run's scratch directory and cgroups; detection of stale directories.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The name prefix of all resources that a run creates.
const PREFIX: &str = "rj-";

/// The directory of a run's disks.
#[must_use]
pub fn scratch(disks: &Path, run: &str) -> PathBuf {
    disks.join(format!("{PREFIX}{run}"))
}

#[must_use]
pub(super) fn cgroup_prefix(run: &str) -> String {
    format!("{PREFIX}{run}-")
}

/// A process's PID and start time, which distinguish it from a later process with the same PID.
pub(super) fn identity(pid: u32) -> Result<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The name may contain anything. After it, the state is field 3 and the start time field 22.
    let rest = stat.rsplit_once(')').context("no process name in /proc/PID/stat")?.1;
    let start = rest.split_whitespace().nth(19).context("no start time in /proc/PID/stat")?;
    Ok(format!("{pid} {start}"))
}

/// The run directories below `disks` whose owning process has exited.
pub fn stale(disks: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(disks).with_context(|| disks.display().to_string())? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with(PREFIX) {
            continue;
        }
        let owner = fs::read_to_string(entry.path().join("owner")).unwrap_or_default();
        let pid = owner.split(' ').next().and_then(|pid| pid.parse().ok());
        let is_alive = pid.and_then(|pid| identity(pid).ok()).is_some_and(|now| now == owner);
        if !is_alive {
            found.push(entry.path());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_a_live_process_is_not_stale() {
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
