//! Runs the `mqadmin` binary.

use std::time::Duration;

use serde_json::Value;

use crate::process::run_to_end;
use crate::{Cluster, binaries};

/// Timeout of a command that reads or changes one thing.
pub const SOON: Duration = Duration::from_secs(20);
/// Timeout of a command that waits for a replica to catch up.
pub const TIMEOUT: Duration = Duration::from_secs(90);
/// Runs a command through this address. Exit code and output.
///
/// # Panics
/// When it does not end in time, or was killed.
pub async fn run(
    cluster: &Cluster,
    through: &str,
    command: &str,
    budget: Duration,
) -> (i32, String) {
    let mut arguments: Vec<&str> = command.split_whitespace().collect();
    arguments.extend(["-n", through]);
    let program = binaries::program("mqadmin");
    let (status, output) = run_to_end(&program, &arguments, cluster.scratch.path(), budget).await;
    (status.code().expect("it ends by itself"), output)
}

/// Runs a command with `--json`, and returns its output.
///
/// # Panics
/// When it fails.
pub async fn json(cluster: &Cluster, through: &str, command: &str) -> Value {
    let (code, output) = run(cluster, through, &format!("{command} --json"), TIMEOUT).await;
    assert_eq!(code, 0, "{command}: {output}");
    // The output includes standard error.
    let json: String = output.lines().skip_while(|line| line.starts_with("warning: ")).collect();
    serde_json::from_str(&json).unwrap_or_else(|error| panic!("{command}: {error}: {output}"))
}
