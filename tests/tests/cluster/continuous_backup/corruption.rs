//! Flipped bits, before and after the upload.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::backup::{decode_manifest, encode_manifest, state_name};
use tests::damage::flip;
use tests::scratch::Scratch;
use tests::{Cluster, eventually, mqadmin};

use super::site::{Site, TIMEOUT, assert_has};
use super::{BODY, next_snapshot, objects, set, start};
use crate::delivery::{admin, entry, group, push_request};

/// Flips a bit of `text` in the log objects that have it, and returns them.
fn flip_in_log(backup: &Path, text: &str) -> Vec<PathBuf> {
    let mut paths = objects(backup, "log");
    paths.retain(|path| {
        let at = fs::read(path).unwrap().windows(text.len()).position(|it| it == text.as_bytes());
        at.inspect(|at| flip(path, *at as u64)).is_some()
    });
    paths
}

async fn send_each(site: &Site, numbers: std::ops::Range<u32>) {
    for number in numbers {
        admin(&site.cluster, &format!("sendMessage -t old -p body-{number}")).await;
    }
    site.backed_up().await;
}

/// Consumes `old` until nothing is left, and returns the bodies.
async fn drain(site: &Site, name: &str, is_ordered: bool) -> Vec<String> {
    group(&site.cluster, name, is_ordered, 16).await;
    let rpc = site.nodes()[0].rpc();
    let mut bodies = BTreeSet::new();
    while let batch @ [_, ..] =
        &rpc.receive(push_request(name, "old"), Duration::from_secs(5)).await.unwrap()[..]
    {
        bodies.extend(batch.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()));
        rpc.ack(name, "old", batch.iter().map(entry).collect()).await.unwrap();
    }
    assert_eq!(site.cluster.in_flight(name).await, Some(0));
    Vec::from_iter(bodies)
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_old_log_loses_only_its_own_messages() {
    let store = Scratch::new();
    let plan =
        Cluster::of(3).set("backup.snapshot_interval", "1s").set("raft.auto_replace", "true");
    let (site, backup) = start(plan, &store).await;
    site.cluster.topic("old", 1).await;
    for numbers in [0..3, 3..4, 4..6] {
        send_each(&site, numbers).await;
    }
    assert_eq!(site.cluster.producer("orders").with_bodies_of(BODY).send(500, 8).await, 500);
    next_snapshot(&site.cluster.leader().await.0).await;
    site.lose_all_disks();
    flip_in_log(&backup, "body-1");
    flip_in_log(&backup, "body-3").iter().for_each(|path| fs::remove_file(path).unwrap());
    fs::remove_file(&objects(&backup, "log")[0]).unwrap();

    assert_has(&site.try_restore("").await.unwrap_err(), "--allow-partial");
    let output = site.restore("--allow-partial").await;
    let lost: Vec<_> = output.lines().filter_map(|it| it.strip_prefix("warning: lost: ")).collect();
    assert_eq!(lost, ["topic old, queue 0, offsets 1 to 1", "topic old, queue 0, offsets 3 to 3"]);
    let (unordered, ordered) = tokio::join!(drain(&site, "any", false), drain(&site, "fifo", true));
    assert_eq!([unordered, ordered], [["body-0", "body-2", "body-4", "body-5"]; 2]);

    // The salvaged log reaches a new replica and a new backup.
    let follower = site.cluster.followers().await.remove(0);
    follower.kill();
    follower.wipe();
    follower.start();
    eventually("it is replaced", TIMEOUT, async || {
        follower.is_ready().await.then_some(()).ok_or_else(|| follower.process().tail())
    })
    .await;
    admin(&site.cluster, "verifyReplicas").await;
    send_each(&site, 6..7).await;
    site.independent().await;
    site.lose_all_disks();
    site.restore("").await;
    let rpc = site.nodes()[0].rpc();
    let queue = rpc.query_route("old").await.unwrap().remove(0);
    let (pulled, next) = rpc.pull("reader", &queue, 0, Duration::ZERO).await.unwrap();
    assert_eq!((pulled.len(), next), (5, 7));
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_bit_flip_in_the_only_snapshot_or_later_log_loses_nothing() {
    let store = Scratch::new();
    let (site, backup) = start(Cluster::of(1), &store).await;
    site.cluster.topic("old", 1).await;
    send_each(&site, 0..2).await;
    assert_eq!(site.cluster.producer("orders").send(500, 8).await, 500);
    site.backed_up().await;
    site.lose_all_disks();
    assert_eq!(flip_in_log(&backup, "body-1").len(), 1);
    let state = objects(&backup, "state");
    let part = |name| state.iter().find(|path| path.to_str().unwrap().contains(name)).unwrap();
    flip(part(".sst"), 3);
    fs::remove_file(part("CURRENT")).unwrap();
    fs::write(part("OPTIONS"), "").unwrap();
    let output = site.restore("--allow-partial").await;
    assert_eq!(output.matches("one flipped bit was corrected").count(), 2, "{output}");
    assert_eq!(drain(&site, "any", false).await, ["body-0", "body-1"]);
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// Whether this is a table file of the consume queues, which a start does not read.
fn is_queue_table(path: &Path) -> bool {
    let bytes = fs::read(path).unwrap();
    path.extension().is_some_and(|it| it == "sst") && bytes.windows(9).any(|it| it == b"namequeue")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_state_file_is_not_copied() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1).set("raft.scrub_rate", "0"), &store).await;
    let cluster = &site.cluster;
    let node = &site.nodes()[0];
    cluster.producer("orders").send_batches(20_000, 100, 4).await;
    node.stop().await;

    // A new leader may read the ends of a queue, so the bit must be in a block between them. A flush
    // during the sends can leave a table with just one block.
    let tables = objects(node.directory(), "state").into_iter().filter(|it| is_queue_table(it));
    let table = tables.max_by_key(|table| table.metadata().unwrap().len()).unwrap();
    flip(&table, table.metadata().unwrap().len() / 3);
    node.start();
    cluster.leader().await;
    let copy = format!("backup -b broker-a --to {}/copy", store.path().display());
    let (code, output) =
        mqadmin::run(cluster, &node.addresses.client.to_string(), &copy, TIMEOUT).await;
    assert!(code != 0 && output.contains("the state is corrupt"), "{output}");

    set(node, "backup.snapshot_interval=1s backup.keep=1s");
    node.restart();
    node.says(0, "starting over without the damaged state").await;
    next_snapshot(node).await;
    site.lose_all_disks();
    site.run("mqadmin", &format!("verifyBackup --restoreIn {}", store.path().display()))
        .await
        .unwrap();
    site.restore("").await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trial_restore_finds_corruption_from_before_the_copy() {
    let store = Scratch::new();
    let (mut site, _) = start(Cluster::of(1), &store).await;
    site.cluster.producer("orders").send_batches(6000, 100, 4).await;
    let copy = store.path().join("copy");
    site.url = copy.display().to_string();
    admin(&site.cluster, &format!("backup -b broker-a --to {}", site.url)).await;
    let trial = format!("verifyBackup --restoreIn {}", store.path().display());
    assert_has(&site.run("mqadmin", &trial).await.unwrap(), "intact");

    let mut manifest = decode_manifest(&fs::read(copy.join("MANIFEST")).unwrap()).unwrap();
    let path = |file: &_| copy.join("state").join(state_name(file));
    let table = manifest.state.iter_mut().rfind(|it| is_queue_table(&path(it))).unwrap();
    let before = path(table);
    flip(&before, table.len / 3);
    table.crc = crc32fast::hash(&fs::read(&before).unwrap());
    fs::rename(before, path(table)).unwrap();
    fs::write(copy.join("MANIFEST"), encode_manifest(&manifest)).unwrap();
    assert_has(&site.run("mqadmin", &trial).await.unwrap_err(), "checksum mismatch");
    assert_eq!(objects(store.path(), "").len(), 2, "the trials leave nothing");
    site.cluster.finish().await;
}
