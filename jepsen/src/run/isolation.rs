//! Isolates a run in its own network, mount and PID namespaces, which the kernel cleans up however
//! the run ends.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};

use super::scratch::{cgroup_prefix, identity, scratch};
use crate::db::Memory;
use crate::nemesis::tidy_clocks;
use crate::net::unshare_arguments;

/// The environment variable that passes the run's id to the isolated process.
pub const RUN_ID: &str = "JEPSEN_RUN";
/// Time for an interrupted run to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Re-executes this binary with `arguments` in new namespaces. Returns its exit code, or `None` if
/// a signal ended it.
pub async fn enter(run: &str, disks: &Path, arguments: &[String]) -> Result<Option<u8>> {
    let scratch = scratch(disks, run);
    fs::create_dir_all(&scratch).with_context(|| scratch.display().to_string())?;
    fs::write(scratch.join("owner"), identity(std::process::id())?)?;
    let done = run_isolated(run, arguments).await;
    // Mounts and processes ended with the namespaces.
    let groups = Memory::remove_all(&cgroup_prefix(run));
    let clocks = tidy_clocks();
    let removed = fs::remove_dir_all(&scratch).with_context(|| scratch.display().to_string());
    for error in [removed, groups, clocks].into_iter().filter_map(Result::err) {
        // This does not affect the verdict, and `jepsen doctor --clean` retries.
        eprintln!("jepsen: failed to clean up after the run: {error:#}");
    }
    done
}

async fn run_isolated(run: &str, arguments: &[String]) -> Result<Option<u8>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut command = tokio::process::Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "unshare"]).args(unshare_arguments());
    command.args(["--pid", "--fork", "--kill-child", "--mount-proc"]);
    let mut child = command
        .arg(std::env::current_exe()?)
        .args(arguments)
        .env(RUN_ID, run)
        .stdin(Stdio::null())
        .spawn()
        .context("failed to start setpriv and unshare (package util-linux)")?;
    let status = tokio::select! {
        status = child.wait() => status?,
        // The terminal signalled the whole process group, so let the run shut down.
        _ = interrupt.recv() => match tokio::time::timeout(SHUTDOWN_TIMEOUT, child.wait()).await {
            Ok(status) => status?,
            Err(_) => {
                child.start_kill()?;
                child.wait().await?
            }
        },
        _ = terminate.recv() => {
            child.start_kill()?;
            child.wait().await?
        }
    };
    Ok(status.code().and_then(|code| u8::try_from(code).ok()))
}
