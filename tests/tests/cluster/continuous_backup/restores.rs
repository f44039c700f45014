//! Disasters, mistakes and drills.

use std::sync::Arc;

use tests::cluster::DRAIN;
use tests::node::Node;
use tests::scratch::Scratch;
use tests::{Cluster, Ledger, Producer, eventually, mqadmin};

use super::site::{Site, TIMEOUT, assert_has, failed_start};
use super::{BODY, id_of, next_snapshot, set, start};
use crate::delivery::{admin, push_request, stored};

#[tokio::test(flavor = "multi_thread")]
async fn a_group_survives_the_loss_of_all_its_disks_twice() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(3).groups(2), &store).await;
    let cluster = &site.cluster;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(600, 8).await, 600);
    cluster.consumer("billing", "orders").catches_up(DRAIN).await;
    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    let load = site.load();
    assert_eq!(producer.send(50, 8).await, 50);
    site.backed_up().await;
    site.lose_all_disks();
    drop(load);

    for node in site.nodes() {
        assert_has(&failed_start(node).await, &format!("broker restore --from '{}'", site.url));
    }
    // A backup replaces its predecessor once it has a message, and sends avoid a group that was down.
    let send_to_restored_group = async || {
        eventually("the restored group stores messages", TIMEOUT, async || {
            assert_eq!(producer.send(50, 8).await, 50);
            let stored = cluster.leader().await.0.metric("raftmq_sent_messages_total").await;
            if matches!(stored, Ok(1.0..)) { Ok(()) } else { Err(format!("{stored:?}")) }
        })
        .await;
    };
    site.restore("").await;
    send_to_restored_group().await;
    site.backed_up().await;
    site.lose_all_disks();

    // By the setting, one node after the other, and over the remains of an interrupted restore.
    for node in site.nodes() {
        std::fs::create_dir_all(node.directory().join("raft/restoring/backup/log")).unwrap();
        let before = node.process().log().len();
        set(node, &format!("restore.from={} raft.auto_replace=true", site.url));
        node.start();
        node.says(before, if node.id < 3 { "may have newer data" } else { "serving" }).await;
    }
    for node in site.nodes() {
        node.says(0, "backup restored").await;
    }
    send_to_restored_group().await;
    cluster.replicas_agree().await;

    // One lost disk is neither refused nor restored.
    let follower = cluster.followers().await.remove(0);
    follower.kill();
    follower.wipe();
    follower.start();
    eventually("it is replaced", TIMEOUT, async || {
        follower.is_ready().await.then_some(()).ok_or_else(|| follower.process().tail())
    })
    .await;
    assert_eq!(follower.status().await.unwrap().node_id, 4);
    follower.kill();
    let (time, digest) = site.moment().await;
    site.backed_up().await;
    assert_has(&site.try_restore(&format!("--until {time}")).await.unwrap(), &digest);
    assert_has(&site.run("mqadmin", "verifyBackup").await.unwrap(), "broker-b");
    site.cluster.finish_with_everything_received("orders", &["billing", "audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_to_a_time_undoes_the_deletion_of_a_topic() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1).set("backup.snapshot_interval", "2s"), &store).await;
    let cluster = &site.cluster;
    assert_eq!(cluster.producer("orders").with_bodies_of(BODY).send(600, 8).await, 600);
    let (time, digest) = site.moment().await;
    site.backed_up().await;
    admin(cluster, "deleteTopic -t orders --yes").await;
    cluster.groups[0].logs_shrink_to(16 << 20).await;
    site.backed_up().await;
    let refused = site.try_restore("--until 2999-01-01T00:00:00Z").await.unwrap_err();
    assert_has(&refused, "is not a restore point");
    assert_has(&site.try_restore("--until 2020-01-01T00:00:00").await.unwrap_err(), "zone");

    // Both restores get the same group id, but must not share a backup.
    let mut ids = Vec::new();
    for count in [7, 9] {
        site.lose_all_disks();
        assert_has(&site.restore(&format!("--until {time}")).await, &digest);
        assert_eq!(cluster.producer("traffic").send(count, 1).await, count);
        ids.push(site.backed_up().await["backup_id"].as_str().unwrap().to_owned());
    }
    assert_eq!(ids[1], format!("{}-2", ids[0]));
    site.lose_all_disks();
    assert_has(&site.try_restore("").await.unwrap_err(), "choose one by its backup id");
    site.restore(&format!("--backup-id {}", ids[0])).await;
    cluster.topic("another", 1).await;
    for (topic, count) in [("orders", 600), ("traffic", 7)] {
        assert_eq!(stored(cluster, topic).await.iter().sum::<u64>(), count);
    }
    site.cluster.finish().await;
}

/// Restores broker-a at another address, with production's `backup.url`.
async fn start_drill(site: &mut Site) -> Arc<Node> {
    let drill = site.cluster.lay_out_group(1).nodes[0].clone();
    site.cluster.groups.pop();
    let settings = format!(
        "broker_name=broker-a raft_peers=1={} log.segment_size=16MiB restore.from={1} \
         backup.url={1} backup.interval=1s backup.snapshot_interval=1s backup.keep=1s",
        drill.addresses.raft, site.url
    );
    drill.set_arguments(settings.split(' ').map(|it| format!("--set={it}").into()).collect());
    drill.start();

    // Only with its own backup.keep does the drill delete anything.
    drill.says(0, "backup.keep stays").await;
    let address = drill.addresses.client.to_string();
    for change in ["log.retention_grace -v 0s", "backup.keep --own"] {
        let line = format!("updateBrokerConfig -b broker-a -k {change}");
        eventually(&line, TIMEOUT, async || {
            match mqadmin::run(&site.cluster, &address, &line, TIMEOUT).await {
                (0, _) => Ok(()),
                (_, output) => Err(output),
            }
        })
        .await;
    }
    drill.says(0, "the voters have changed backup.keep").await;
    next_snapshot(&drill).await;
    drill
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_with_the_same_url_leaves_the_backup_alone() {
    let store = Scratch::new();
    let (mut site, _) = start(Cluster::of(1), &store).await;
    let producer = site.cluster.producer("orders");
    assert_eq!(producer.send(20, 1).await, 20);
    let production = site.backed_up().await["backup_id"].clone();

    let two = "--node-id 1 --raft-peers 1=127.0.0.1:1,2=127.0.0.1:2";
    assert_has(
        &site.restore_into(&store.path().join("two"), two).await.unwrap_err(),
        "still writes",
    );
    start_drill(&mut site).await.kill();
    let delete =
        |id: &serde_json::Value| format!("deleteBackup --yes --backupId {}", id.as_str().unwrap());
    assert_has(&site.run("mqadmin", &delete(&production)).await.unwrap_err(), "still writes");
    assert_has(&site.try_restore("").await.unwrap_err(), "different histories");
    site.run("mqadmin", &delete(&site.backups().await.unwrap()[1]["backup_id"])).await.unwrap();

    // A graceful stop uploads the last entries.
    assert_eq!(producer.send(20, 1).await, 20);
    site.nodes()[0].stop().await;
    site.lose_all_disks();
    site.restore("").await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_after_a_disaster_is_not_taken_for_production() {
    let store = Scratch::new();
    let (mut site, _) = start(Cluster::of(1), &store).await;
    assert_eq!(site.cluster.producer("orders").send(100, 4).await, 100);
    let production = site.backed_up().await;
    site.lose_all_disks();

    // One elsewhere, which takes a message.
    let drill = start_drill(&mut site).await;
    let producer = Producer::new(&[drill.addresses.client], "traffic", &Arc::new(Ledger::new()));
    assert_eq!(producer.send(1, 1).await, 1);
    let delete = format!("deleteBackup --yes --backupId {}", id_of(&site.backed_up().await));
    drill.kill();
    assert_has(&site.try_restore("").await.unwrap_err(), &format!(" at {}", drill.addresses.raft));
    site.run("mqadmin", &delete).await.unwrap();

    // One with production's addresses, as in another Kubernetes cluster, which is only read.
    site.restore("").await;
    let unrecorded = push_request("billing", "orders");
    assert!(!site.nodes()[0].rpc().receive(unrecorded, DRAIN).await.unwrap().is_empty());
    site.backed_up().await;
    site.lose_all_disks();
    assert_has(&site.try_restore("").await.unwrap_err(), "no message since its restore");
    site.restore(&format!("--backup-id {}", id_of(&production))).await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_group_is_backed_up_before_its_old_log_is_uploaded_again() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1), &store).await;
    let node = &site.nodes()[0];
    let producer = site.cluster.producer("orders").with_bodies_of(BODY);
    assert_eq!(producer.send(600, 8).await, 600);
    let (time, _) = site.moment().await;
    let first = site.backed_up().await;
    admin(&site.cluster, "sendMessage -t traffic -p undone").await;
    site.backed_up().await;

    // At this rate the old log takes ten minutes.
    set(node, "raft.snapshot_rate=64KiB");
    let delete = format!("deleteBackup --yes --backupId {}", id_of(&first));
    let mut flags = format!("--until {time}");
    for bases in 1..=2 {
        site.lose_all_disks();
        site.restore(&flags).await;
        assert_eq!(producer.send(200, 8).await, 200);
        let backup = site.backed_up().await;
        assert_eq!(backup["needs"].as_array().unwrap().len(), bases, "{backup}");
        flags = format!("--backup-id {}", id_of(&backup));
    }
    assert_has(&site.run("mqadmin", &delete).await.unwrap_err(), "needs the objects");
    site.run("mqadmin", "verifyBackup").await.unwrap();
    site.try_restore(&flags).await.unwrap();

    set(node, "");
    node.restart();
    let second =
        format!("deleteBackup --yes --backupId {}", id_of(&site.backups().await.unwrap()[1]));
    eventually("it has its own copy", TIMEOUT, async || site.run("mqadmin", &second).await).await;
    site.run("mqadmin", &delete).await.unwrap();
    site.lose_all_disks();
    site.restore("").await;
    site.cluster.topic("another", 1).await;
    assert_eq!(stored(&site.cluster, "traffic").await, [0; 4]);
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}
