//! The release promises, tested with the sources and binaries of released commits, which
//! `.ci/released` builds. `make test-long` runs this.

#[path = "../cluster/fixture/check.rs"]
mod check;
mod fixture;
mod level_10;
mod level_11;
mod level_5;
mod level_6;
mod level_7;
mod level_8;
mod level_9;
mod operator;
mod steps;
mod two_groups;
mod upgrade;

use std::fs;
use std::process::Command;

use tests::binaries::repository;
use tests::scratch::Scratch;

use crate::steps::{LATEST, released};

/// `MQTEST_WRITE_FIXTURE=FILE` keeps the result as an archive for `tests/fixtures`.
#[tokio::test(flavor = "multi_thread")]
async fn state_written_by_the_release_opens_intact() {
    let scratch = Scratch::new();
    two_groups::write(scratch.path()).await;
    fixture::write(scratch.path()).await;
    if let Some(archive) = std::env::var_os("MQTEST_WRITE_FIXTURE") {
        let mut tar = Command::new("tar");
        // RocksDB's text logs hold paths of this machine and no state.
        tar.args(["--sparse", "--numeric-owner", "--exclude=LOG*", "-czf"]).arg(archive);
        assert!(tar.arg("-C").arg(scratch.path()).arg(".").status().expect("tar runs").success());
    }
    check::bucket(scratch.path()).await;
    check::continued_bucket(scratch.path()).await;
    check::data_directory(scratch.path()).await;
    check::backup(scratch.path()).await;
    check::two_groups::verify(scratch.path()).await;
}

#[tokio::test]
async fn the_released_sdk_examples_compile_against_this_sdk() {
    let _alone = tests::cluster::alone().await;
    let project = Scratch::new();
    let manifest = format!(
        r#"
        [package]
        name = "released-examples"
        edition = "2024"
        [workspace]
        [dependencies]
        raftmq-client.path = "{}/client"
        anyhow = "1"
        tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
        "#,
        repository().display()
    );
    let path = |name| project.path().join(name);
    fs::write(path("Cargo.toml"), manifest).expect("a manifest");
    fs::copy(repository().join("Cargo.lock"), path("Cargo.lock")).expect("a lock file");
    check::copy_directory(&released(LATEST, "source/client/examples"), &path("examples"));

    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["check", "--examples", "--target-dir"]).arg(released(LATEST, "examples"));
    let output = cargo.current_dir(project.path()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
