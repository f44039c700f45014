//! One server process of the local cluster.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Serialize, Serializer};
use tokio::{
    process::{Child, Command},
    time::timeout,
};

use crate::admin::server_command::server_command;

const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const LOG_TAIL_LINES: usize = 8;

#[derive(Serialize)]
pub(super) struct Server {
    pub(super) name: String,
    pub(super) pid: u32,
    pub(super) address: String,
    #[serde(serialize_with = "lossy")]
    pub(super) log: PathBuf,
    #[serde(skip)]
    child: Child,
}

/// A path that is not UTF-8 would otherwise fail to serialize.
fn lossy<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}

impl Server {
    /// Starts `binary`, which is looked up beside this executable and then in `PATH`.
    pub(super) fn spawn(
        binary: &str,
        id: u8,
        address: &str,
        log_dir: &Path,
        configure: impl FnOnce(&mut Command),
    ) -> Result<Self> {
        let name = format!("{binary}-{id}");
        let log = log_dir.join(format!("{name}.log"));
        let file = File::options().create(true).append(true).open(&log);
        let file = file.with_context(|| format!("open {}", log.display()))?;
        let mut command = server_command(binary)?;
        configure(command.args(["--listen", address]));
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        // In a process group of its own, Ctrl-C reaches it only through `stop`.
        let child = command.process_group(0).kill_on_drop(true).spawn();
        let child = child.with_context(|| {
            format!("cannot start {binary}; install it beside mqadmin or in PATH")
        })?;
        let pid = child.id().context("the process has no pid")?;
        Ok(Self { name, pid, address: address.to_owned(), log, child })
    }

    /// Describes the exit of the process, if it has exited.
    pub(super) fn exit(&mut self) -> Option<String> {
        let status = self.child.try_wait().ok()??;
        Some(format!("{} exited with {status}", self.name))
    }

    pub(super) fn log_tail(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }

    /// Sends SIGTERM, and SIGKILL after [`STOP_TIMEOUT`].
    pub(super) async fn stop(&mut self) -> Result<()> {
        if let Some(pid) = self.child.id().and_then(|pid| Pid::from_raw(pid.cast_signed())) {
            kill_process(pid, Signal::TERM)?;
        }
        if timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            self.child.kill().await?;
            bail!("{} did not stop within {STOP_TIMEOUT:?} and was killed", self.name);
        }
        Ok(())
    }
}
