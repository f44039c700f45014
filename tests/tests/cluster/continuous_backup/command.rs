//! `broker restore`: its settings, its disks, and a second attempt.

use std::fs;

use tests::file_system::{Mount, may_mount};
use tests::process::run_to_end;
use tests::scratch::Scratch;
use tests::{Cluster, binaries};

use super::site::{TIMEOUT, assert_has, failed_start};
use super::{BODY, objects, start};

#[tokio::test(flavor = "multi_thread")]
async fn it_takes_the_settings_of_the_broker_and_resumes_a_download() {
    let store = Scratch::new();
    let (site, backup) = start(Cluster::of(1), &store).await;
    assert_eq!(site.cluster.producer("orders").with_bodies_of(BODY).send(600, 8).await, 600);
    site.backed_up().await;
    site.lose_all_disks();
    let node = &site.nodes()[0];
    let file = store.path().join("broker.toml");
    let peers = site.cluster.peers();
    let url = &site.url;
    fs::write(
        &file,
        format!("broker_name = 'broker-a'\nraft_peers = '{peers}'\nbackup.url = '{url}'"),
    )
    .unwrap();
    let restore = async |setting: &str| {
        let dir = format!("--set=data_dir={}", node.directory().display());
        let arguments = ["restore", "-c", file.to_str().unwrap(), &dir, "--set", setting];
        run_to_end(&binaries::program("broker"), &arguments, store.path(), TIMEOUT).await.1
    };
    assert_has(&restore("restore.untill=1").await, "restore.until");
    assert_has(&restore("restore.until=2999-01-01T00:00:00Z").await, "not a restore point");

    let log = objects(&backup, "log");
    let aside = store.path().join("aside");
    let (downloaded, rest) = log.split_at(log.len() - 2);
    fs::rename(&rest[0], &aside).unwrap();
    assert_has(&restore("restore.until=").await, "is missing");
    assert_has(&failed_start(node).await, "run it again");
    // The second attempt needs none of the objects that the first one got, unless its copy is corrupt.
    fs::rename(&aside, &rest[0]).unwrap();
    tests::damage::flip(&objects(node.directory(), "raft/restoring/backup/log")[0], 20);
    for path in downloaded[1..].iter().chain(&objects(&backup, "state")) {
        fs::write(path, "").unwrap();
    }
    assert_has(&restore("restore.until=").await, "as node 1 of broker-a");
    node.start();
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_and_the_state_may_be_empty_file_systems_of_their_own() {
    if !may_mount() {
        return;
    }
    let store = Scratch::new();
    let [raft, log, state] = [8, 40, 200].map(|mib| Mount::new(mib << 20));
    let (site, _) = start(Cluster::of(1), &store).await;
    assert_eq!(site.cluster.producer("orders").with_bodies_of(BODY).send(600, 8).await, 600);
    site.backed_up().await;
    site.lose_all_disks();
    let dir = site.nodes()[0].directory();
    for (mount, path) in [(&raft, "raft"), (&log, "raft/log"), (&state, "state")] {
        mount.serve(&dir.join(path));
        fs::create_dir(mount.path().join("lost+found")).unwrap();
    }
    let refused = site.restore_into(dir, "--node-id 1 --raft-peers 1=127.0.0.1:1").await;
    assert_has(&refused.unwrap_err(), "raft/log needs 64 MiB, and has 40 MiB");
    assert_eq!(objects(dir, "raft/log").len(), 1);
    log.resize(200 << 20);
    site.restore("").await;
    assert!(log.path().join("lost+found").exists() && log.path().join("hardstate").exists());
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}
