//! The release promises, tested with the sources and binaries of the released commits, which
//! `.ci/released` builds. `make test-long` runs this.

#[path = "../cluster/fixture/check.rs"]
mod check;
mod fixture;
mod level_10;
mod level_5;
mod level_6;
mod level_7;
mod level_8;
mod level_9;
mod operator;
mod steps;
mod two_groups;

use std::fs;
use std::process::Command;

use tests::binaries::{program, repository};
use tests::cluster::{CATCH_UP, ELECTION};
use tests::official_load::Load;
use tests::process::run_to_end;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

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

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_d1f92c2_is_upgraded_node_by_node_under_load() {
    upgrade_from("d1f92c2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_7ab3c98_is_upgraded_node_by_node_under_load() {
    upgrade_from("7ab3c98").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_d5a7a05_is_upgraded_node_by_node_under_load() {
    upgrade_from("d5a7a05").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_b7540ee_is_upgraded_node_by_node_under_load() {
    upgrade_from("b7540ee").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_d30c201_is_upgraded_node_by_node_under_load() {
    upgrade_from("d30c201").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_bf8fbf9_is_upgraded_node_by_node_under_load() {
    upgrade_from("bf8fbf9").await;
}

async fn upgrade_from(commit: &str) {
    let released = |path| released(commit, path);
    let cluster = Cluster::of(3).nameservers(2).lay_out().await;
    cluster.nameservers.iter().for_each(|one| one.process().set_program(released("bin/namesrv")));
    cluster.nodes.iter().for_each(|one| one.process().set_program(released("bin/broker")));
    cluster.heal();
    cluster.topic("orders", 4).await;
    let mut load = Load::on(&cluster, "orders").await;
    for nameserver in &cluster.nameservers {
        nameserver.process().terminate();
        assert!(nameserver.exit(ELECTION).await.success());
        nameserver.process().set_program(program("namesrv"));
        nameserver.start();
        load.goes_on(100).await;
    }
    // The clients know one NameServer, so sends fail while that one restarts.
    let failed_before = load.failed();
    let mqadmin = released("bin/mqadmin");
    let endpoint = cluster.nameservers[0].address.to_string();
    for node in &cluster.nodes {
        assert!(node.stop().await.success());
        node.process().set_program(program("broker"));
        node.start();
        load.goes_on(100).await;
        if is_latest(commit) {
            await_upgraded(&cluster, node.id).await;
        }
        // Each release leads the other, and the released mqadmin compares their states.
        let transfer = ["transferLeader", "-b", "broker-a", "-i", &node.id.to_string()];
        for command in [&transfer[..], &["verifyReplicas"]] {
            eventually(command[0], CATCH_UP, async || {
                let arguments = [command, &["-n", &endpoint]].concat();
                let (status, output) =
                    run_to_end(&mqadmin, &arguments, cluster.scratch.path(), CATCH_UP).await;
                if status.success() { Ok(()) } else { Err(output) }
            })
            .await;
            load.goes_on(100).await;
        }
    }
    check::level_9::await_current_level(&cluster).await;
    load.goes_on(100).await;
    assert_eq!(load.failed(), failed_before);
    load.ends(cluster).await;
}

fn is_latest(commit: &str) -> bool {
    let directory = |name| fs::canonicalize(released(name, "")).expect("a built release");
    directory(commit) == directory(LATEST)
}

/// Waits until `clusterList` shows a version for all three nodes, and this one up to node `last`.
async fn await_upgraded(cluster: &Cluster, last: u64) {
    let endpoint = cluster.nameservers[0].address.to_string();
    eventually("clusterList shows the versions", CATCH_UP, async || {
        let list = tests::mqadmin::json(cluster, &endpoint, "clusterList").await;
        let group = &list["brokers"][0];
        let is_upgraded = |index: usize| {
            let version = group["members"][index]["version"].as_str();
            version.map(|version| version == env!("CARGO_PKG_VERSION"))
        };
        let is_mixed = group["differences"].as_array().is_some_and(|it| !it.is_empty());
        let as_expected = [0, 1, 2].map(is_upgraded) == [1, 2, 3].map(|id| Some(id <= last));
        if as_expected && is_mixed == (last < 3) { Ok(()) } else { Err(list.to_string()) }
    })
    .await;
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
        raftmq-client.path = "{0}/client"
        proto.path = "{0}/proto"
        anyhow = "1"
        futures = "0.3"
        tokio = {{ version = "1", features = ["macros", "rt-multi-thread"] }}
        "#,
        repository().display()
    );
    let path = |name| project.path().join(name);
    fs::write(path("Cargo.toml"), manifest).expect("a manifest");
    fs::copy(repository().join("Cargo.lock"), path("Cargo.lock")).expect("a lock file");
    fs::create_dir(path("examples")).expect("a directory");
    for commit in ["d1f92c2", "7ab3c98", "d5a7a05", "b7540ee", "d30c201", "bf8fbf9"] {
        for file in fs::read_dir(released(commit, "source/client/examples")).expect("examples") {
            let file = file.expect("an example");
            let name = format!("of_{commit}_{}", file.file_name().display());
            fs::copy(file.path(), path("examples").join(name)).expect("a copy");
        }
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["check", "--examples", "--target-dir"]).arg(released(LATEST, "examples"));
    let output = cargo.current_dir(project.path()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
