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

/// What the archive is called.
const ARCHIVE: &str = "disks.tar.gz";
/// `tar` has read what changed meanwhile.
const CHANGED: i32 = 1;

/// Packs the disks of a run, as directories or as images of file systems, and returns where.
pub fn keep_disks(disks: &Path, run: &str, dir: &Path) -> Result<PathBuf> {
    let archive = dir.join("nodes").join(ARCHIVE);
    // What is still mounted is in its image.
    let output = command("tar")
        .args(["--create", "--sparse", "--one-file-system", "--use-compress-program", "gzip -1"])
        .arg("--file")
        .arg(&archive)
        .arg("--directory")
        .arg(scratch(disks, run))
        .arg(".")
        .output()?;
    let done = output.status.success() || output.status.code() == Some(CHANGED);
    ensure!(done, "tar: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(archive)
}
