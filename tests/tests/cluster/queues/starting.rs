//! Where a classic consumer group continues when its queues change under it.

use std::time::Duration;

use tests::cluster::DRAIN;
use tests::process::run_to_end;
use tests::{Cluster, binaries, eventually};

use super::classic::{Client, PULL_OFFSET_MOVED, bodies, number};
use super::{A, B, TOPIC, admin, start, stored};

/// A restored replica first waits 30 s for one with a newer log.
const RESTORED: Duration = Duration::from_secs(90);

/// Lets every message expire, so that no queue is young any more.
async fn expire_all(cluster: &Cluster) {
    admin(cluster, "updateBrokerConfig -k log.retention_grace -v 0s").await;
    admin(cluster, &format!("updateTopic -t {TOPIC} --retentionMs 1")).await;
    eventually("the messages expire", DRAIN, async || match stored(cluster).await {
        0 => Ok(()),
        left => Err(left.to_string()),
    })
    .await;
    admin(cluster, &format!("updateTopic -t {TOPIC} --retentionMs forever")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_reads_a_topic_is_never_new_to_one_of_its_queues() {
    let cluster = start(1, &[A, B], "-w 4").await;
    let mut a = Client::of(&cluster, A, "billing").await;
    let mut b = Client::of(&cluster, B, "billing").await;
    a.send(0..4, 1, "expired").await;
    b.send(0..1, 1, "expired").await;
    expire_all(&cluster).await;
    a.send(0..4, 1, "history").await;

    admin(&cluster, &format!("updateTopic -t {TOPIC} -b {A} -r 2 -w 2 --hideUnread")).await;
    a.join("CLUSTERING").await;
    for queue in 0..2 {
        assert_eq!(a.consume(queue).await, [""; 0], "a new group starts at the end");
    }
    a.update_topic(4, 4, 6).await;
    a.send(2..4, 10, "new").await;
    for queue in 2..4 {
        let expected: Vec<_> = (0..10).map(|n| format!("new-{queue}-{n}")).collect();
        assert_eq!(a.consume(queue).await, expected);
    }

    // The same holds on a broker group that it has never asked.
    b.send(0..1, 1, "new").await;
    b.join("CLUSTERING").await;
    let leader = cluster.groups[1].leader().await.0;
    eventually("broker-b counts the group's lag", DRAIN, async || {
        let page = tests::http::get_async(leader.addresses.metrics, "/metrics").await;
        let page = page.map_err(|error| error.to_string())?;
        let is_lag =
            |line: &str| line.contains("consumer_lag_messages") && line.contains("billing");
        page.lines().any(|line| is_lag(line) && !line.ends_with(" 0")).then_some(()).ok_or(page)
    })
    .await;
    assert_eq!(b.consume(0).await, ["new-0-0"]);

    // And for a topic that is deleted and created again under a running consumer.
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -w 4")).await;
    a.send(2..3, 3, "again").await;
    let moved = a.pull(2, 12).await;
    assert_eq!((moved.code, number(&moved, "nextBeginOffset")), (PULL_OFFSET_MOVED, 0));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_ran_through_a_restore_gets_the_new_messages() {
    let cluster = start(1, &[A], "-w 3").await;
    let mut billing = Client::of(&cluster, A, "billing").await;
    billing.send(0..3, 5, "kept").await;
    for queue in 0..3 {
        billing.consume(queue).await;
    }
    let backup = cluster.scratch.path().join("backup").display().to_string();
    admin(&cluster, &format!("backup -b {A} --to {backup}")).await;

    let node = &cluster.nodes[0];
    node.kill();
    node.wipe();
    cluster.nameservers[0].restart();
    let directory = node.directory().display();
    let peers = cluster.peers();
    let restore = format!(
        "restore --from {backup} --data-dir {directory} --broker-name {A} --node-id 1 --raft-peers {peers}"
    );
    let broker = binaries::program("broker");
    let words = restore.split(' ').collect::<Vec<_>>();
    let (status, output) = run_to_end(&broker, &words, cluster.scratch.path(), DRAIN).await;
    assert!(status.success(), "{output}");
    node.start();
    eventually("the restored broker leads", RESTORED, async || {
        node.is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;

    let mut billing = Client::of(&cluster, A, "billing").await;
    let mut broadcasting = Client::of(&cluster, A, "caches").await;
    billing.send(0..3, 10, "new").await;
    // Its old position is beyond the queue's end, within the new messages, and at their end.
    for (queue, position) in [(0, 50), (1, 8), (2, 15)] {
        for client in [&mut billing, &mut broadcasting] {
            client.commit(queue, position).await;
            let moved = client.pull(queue, position).await;
            assert_eq!((moved.code, number(&moved, "nextBeginOffset")), (PULL_OFFSET_MOVED, 5));
            assert_eq!(bodies(&client.pull(queue, 5).await).len(), 10);
            assert_eq!(number(&client.pull(queue, 15).await, "nextBeginOffset"), 15);
        }
        assert_eq!(billing.consume(queue).await.len(), 10);
        assert_eq!(billing.start_of(queue).await, 15);
    }

    // A member that comes back late is sent back, although the others have gone on.
    let mut late = Client::of(&cluster, A, "billing").await;
    billing.send(0..1, 10, "newer").await;
    let moved = late.pull(0, 20).await;
    assert_eq!((moved.code, number(&moved, "nextBeginOffset")), (PULL_OFFSET_MOVED, 15));

    // The next leader knows that the broadcasting consumer was sent back already.
    broadcasting.join("BROADCASTING").await;
    assert_eq!(bodies(&broadcasting.pull(0, 15).await).len(), 10);
    node.restart();
    let mut broadcasting = Client::of(&cluster, A, "caches").await;
    broadcasting.join("BROADCASTING").await;
    assert_eq!(bodies(&broadcasting.pull(0, 20).await).len(), 5);
    cluster.finish().await;
}
