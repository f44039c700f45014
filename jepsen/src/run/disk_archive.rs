//! Saves the nodes' disks beside the run's history.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use super::scratch::scratch;
use crate::net::command;

/// Which runs keep the disks of their nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Keep {
    /// Runs that failed.
    Fail,
    Always,
    Never,
}

const ARCHIVE: &str = "disks.tar.gz";
/// `tar`'s exit code if a file changed while it was read.
const TAR_FILE_CHANGED: i32 = 1;

/// Archives a run's disks, as directories or file system images, and returns the archive's path.
pub fn keep_disks(disks: &Path, run: &str, dir: &Path) -> Result<PathBuf> {
    let archive = dir.join("nodes").join(ARCHIVE);
    // Mounted file systems are skipped: their images contain them.
    let output = command("tar")
        .args(["--create", "--sparse", "--one-file-system", "--use-compress-program", "gzip -1"])
        .arg("--file")
        .arg(&archive)
        .arg("--directory")
        .arg(scratch(disks, run))
        .arg(".")
        .output()?;
    let done = output.status.success() || output.status.code() == Some(TAR_FILE_CHANGED);
    ensure!(done, "tar: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(archive)
}
