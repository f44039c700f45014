//! The store: the directory tree that holds recorded runs.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use proto::clock::wall_now;

/// The symlink to a store's most recent run.
pub(super) const LATEST: &str = "latest";

pub(super) fn unlink_latest(store: &Path) -> Result<()> {
    let latest = store.join(LATEST);
    match fs::remove_file(&latest) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| latest.display().to_string())
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Creates a run's directory, `store/WORKLOAD/NEMESIS/UTC-SEED`, and links `store/latest` to it.
pub fn directory(store: &Path, workload: &str, nemesis: &str, seed: u64) -> Result<PathBuf> {
    let name = format!("{}-{seed}", utc(wall_now().0 / 1000));
    let nemesis = if nemesis.len() < 60 { nemesis } else { "many" };
    let path = store.join(workload).join(nemesis).join(name);
    fs::create_dir_all(&path).with_context(|| path.display().to_string())?;
    unlink_latest(store)?;
    let latest = store.join(LATEST);
    let relative = path.strip_prefix(store)?;
    std::os::unix::fs::symlink(relative, &latest).with_context(|| latest.display().to_string())?;
    Ok(path)
}

/// Formats seconds since the epoch like 20260131T123456Z.
fn utc(seconds: u64) -> String {
    let time = jiff::Timestamp::from_second(seconds.cast_signed()).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y%m%dT%H%M%SZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_dates() {
        assert_eq!(utc(0), "19700101T000000Z");
        assert_eq!(utc(951_782_400), "20000229T000000Z");
        assert_eq!(utc(1_790_000_000), "20260921T141320Z");
    }
}
