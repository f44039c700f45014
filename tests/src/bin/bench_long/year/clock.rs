//! Moves the log time of all replicas forward, through `fault.time_shift`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use proto::Timestamp;
use proto::clock::wall_now;
use rustix::process::{Pid, Signal, kill_process};
use tests::Cluster;

pub(super) struct FastClock {
    file: PathBuf,
    shift: Duration,
}

impl FastClock {
    pub(super) fn new(file: PathBuf) -> Result<Self> {
        fs::write(&file, "0")?;
        Ok(Self { file, shift: Duration::ZERO })
    }

    pub(super) fn file(&self) -> &Path {
        &self.file
    }

    pub(super) fn now(&self) -> Timestamp {
        wall_now().plus(self.shift)
    }

    /// All replicas must be running.
    pub(super) fn advance(&mut self, time: Duration, cluster: &Cluster) -> Result<()> {
        self.shift += time;
        let next = self.file.with_extension("next");
        fs::write(&next, self.shift.as_secs().to_string())?;
        fs::rename(next, &self.file)?;
        for node in &cluster.nodes {
            let pid = node.process().pid().context("a replica has exited")?;
            let pid = Pid::from_raw(i32::try_from(pid)?).context("a process id is not 0")?;
            kill_process(pid, Signal::USR1)?;
        }
        Ok(())
    }
}
