//! Runs the mqadmin under test, and records each command.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::history::{Action, Event, History, Outcome, Placement};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a command that must succeed is repeated.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// mqadmin's exit codes for a refusal and for a usage error.
const REFUSED: [i32; 2] = [1, 2];

#[derive(Debug)]
pub(super) struct Mqadmin<'a> {
    pub(super) program: PathBuf,
    pub(super) nameserver: SocketAddr,
    pub(super) history: &'a History,
}

impl Mqadmin<'_> {
    /// Repeats a command until it succeeds.
    pub(super) async fn apply(&self, action: Action, line: &str) -> Result<()> {
        let since = Instant::now();
        loop {
            let outcome = self.attempt(action, line, &[]).await?;
            if outcome == Outcome::Ok {
                return Ok(());
            }
            ensure!(since.elapsed() < RETRY_TIMEOUT, "mqadmin {line}: {outcome:?}");
            sleep(RETRY_PAUSE).await;
        }
    }

    pub(super) async fn attempt(
        &self,
        action: Action,
        line: &str,
        deletes: &[Placement],
    ) -> Result<Outcome> {
        let outcome = self.run(line).await?;
        let what = format!("mqadmin {line}");
        let deletes = deletes.to_vec();
        self.history.record(Event::Nemesis { action, what, deletes, outcome: outcome.clone() });
        Ok(outcome)
    }

    pub(super) async fn run(&self, line: &str) -> Result<Outcome> {
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).arg("-n").arg(self.nameserver.to_string());
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let Ok(output) = timeout(COMMAND_TIMEOUT, output).await else {
            return Ok(Outcome::Failed(format!("timed out after {COMMAND_TIMEOUT:?}")));
        };
        let output = output.with_context(|| self.program.display().to_string())?;
        let error = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Ok(match output.status.code() {
            Some(0) => Outcome::Ok,
            Some(code) if REFUSED.contains(&code) => Outcome::Refused(error),
            _ => Outcome::Failed(error),
        })
    }
}
