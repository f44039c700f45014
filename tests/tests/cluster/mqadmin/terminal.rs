//! Output that appears only on a terminal or with `--watch`.

use std::path::Path;

use tests::mqadmin::{self, SOON, TIMEOUT};
use tests::process::run_to_end;
use tests::{Cluster, binaries};

/// What the bar of a backup says first.
const STEP: &str = "making a snapshot";
/// `timeout` ended the program.
const ENDED: i32 = 124;

fn line(through: &str, command: &str) -> String {
    format!("{} {command} -n {through}", binaries::program("mqadmin").display())
}

/// Long work says how far it has come: on a terminal, which `script` makes, and nowhere else.
pub(crate) async fn people_see_progress(cluster: &Cluster, through: &str) {
    let command = |name: &str| {
        format!("backup -b broker-a --to {}", cluster.scratch.path().join(name).display())
    };
    let (code, said) = mqadmin::run(cluster, through, &command("unseen"), TIMEOUT).await;
    assert!(code == 0 && !said.contains(STEP), "{said}");
    let line = format!("TERM=xterm {}", line(through, &command("seen")));
    let arguments = ["-qec", &line, "/dev/null"];
    let directory = cluster.scratch.path();
    let (status, said) = run_to_end(Path::new("script"), &arguments, directory, TIMEOUT).await;
    assert!(status.success() && said.contains(STEP), "{status}: {said}");
}

pub(crate) async fn who_watches_sees_it_again_and_again(cluster: &Cluster, through: &str) {
    let line = line(through, "topicList --watch 1");
    let arguments: Vec<&str> = ["4"].into_iter().chain(line.split_whitespace()).collect();
    let directory = cluster.scratch.path();
    let (status, said) = run_to_end(Path::new("timeout"), &arguments, directory, SOON).await;
    assert_eq!(status.code(), Some(ENDED), "{said}");
    assert!(said.matches("message type").count() >= 2, "{said}");
}
