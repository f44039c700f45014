//! Output that appears only on a terminal or with `--watch`.

use std::path::Path;

use tests::mqadmin::{self, SOON, TIMEOUT};
use tests::process::run_to_end;
use tests::{Cluster, binaries};

/// The first message of a backup's progress bar.
const STEP: &str = "making a snapshot";
/// The exit code of `timeout` when it stops the command.
const TIMED_OUT: i32 = 124;

fn line(endpoint: &str, command: &str) -> String {
    format!("{} {command} -n {endpoint}", binaries::program("mqadmin").display())
}

/// Progress appears only on a terminal, which `script` provides.
pub(crate) async fn progress_shows_only_on_a_terminal(cluster: &Cluster, endpoint: &str) {
    let command = |name: &str| {
        format!("backup -b broker-a --to {}", cluster.scratch.path().join(name).display())
    };
    let (code, output) = mqadmin::run(cluster, endpoint, &command("unseen"), TIMEOUT).await;
    assert!(code == 0 && !output.contains(STEP), "{output}");
    let line = format!("TERM=xterm {}", line(endpoint, &command("seen")));
    let arguments = ["-qec", &line, "/dev/null"];
    let directory = cluster.scratch.path();
    let (status, output) = run_to_end(Path::new("script"), &arguments, directory, TIMEOUT).await;
    assert!(status.success() && output.contains(STEP), "{status}: {output}");
}

pub(crate) async fn watch_repeats_the_command(cluster: &Cluster, endpoint: &str) {
    let line = line(endpoint, "topicList --watch 1");
    let arguments: Vec<&str> = ["4"].into_iter().chain(line.split_whitespace()).collect();
    let directory = cluster.scratch.path();
    let (status, output) = run_to_end(Path::new("timeout"), &arguments, directory, SOON).await;
    assert_eq!(status.code(), Some(TIMED_OUT), "{output}");
    assert!(output.matches("message type").count() >= 2, "{output}");
}
