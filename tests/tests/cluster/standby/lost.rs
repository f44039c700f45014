//! Exports that cannot see every lost message, and the rejoins after them.

use std::fs;

use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use super::regions::{Regions, ids};
use super::stores::{until, url};

fn export(regions: &Regions) -> String {
    format!("exportLostMessages --dir {}", regions.first.scratch.path().join("lost").display())
}

fn exported(regions: &Regions, topic: &str) -> usize {
    let file = regions.first.scratch.path().join(format!("lost/{topic}.jsonl"));
    ids(&fs::read_to_string(file).unwrap()).len()
}

/// Promotes the stopped standby. Only the NameServer of the first region runs afterwards.
async fn fail_over(regions: &Regions) {
    let second = regions.at_second();
    regions.kill_first();
    regions.second[0].nodes[0].start();
    regions
        .until_status(second, "it is back", |broker| broker["standbys"][0]["connected"] == true)
        .await;

    regions.expect(second, "promoteStandby --yes --force", 0, "is promoted").await;
    regions.first.nameservers[0].start();
}

/// Waits until `count` replicas are superseded, and the running ones have applied their logs.
async fn until_readable(regions: &Regions, count: usize) {
    regions.until_superseded(regions.at_first(), count).await;
    for node in regions.first.nodes.iter().filter(|node| node.is_active()) {
        eventually("it has applied its log", CATCH_UP, async || {
            let status = node.status().await.unwrap();
            (status.applied >= status.last).then_some(()).ok_or(status.to_string())
        })
        .await;
    }
}

fn assert_forced(node: &Node, operation: &str) {
    let log = node.process().log();
    let event = log.lines().rfind(|line| line.contains(operation)).unwrap();
    assert!(event.contains(r#"action="Update""#) && event.contains(r#"force\":true"#), "{event}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejoin_without_an_export_needs_the_flag_that_names_the_loss() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    regions.second[0].nodes[0].kill();
    assert_eq!(regions.producer(first).send(50, 2).await, 50);

    fail_over(&regions).await;
    regions.first.nodes[0].start();
    until_readable(&regions, 1).await;

    // The second refusal shows that the first has discarded nothing.
    regions.expect(first, "rejoinStandby --yes", 1, "--discardUnexported").await;
    regions.expect(first, "rejoinStandby --yes", 1, "has 50 lost messages").await;
    regions.expect(first, "rejoinStandby --yes --discardUnexported", 0, "copies the data").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_the_export_has_not_heard_keeps_its_messages() {
    let regions = Regions::start(Cluster::of(3), 1, &[]).await;
    let first = regions.at_first();
    let producer = regions.producer(first);
    regions.second[0].nodes[0].kill();
    assert_eq!(producer.send(10, 2).await, 10);

    regions.first.groups[0].replicas_agree().await;
    let lagging = regions.first.followers().await.remove(0);
    let complete: Vec<_> =
        regions.first.nodes.iter().filter(|node| node.id != lagging.id).collect();
    lagging.kill();
    assert_eq!(producer.send(90, 2).await, 90);
    fail_over(&regions).await;

    lagging.start();
    until_readable(&regions, 1).await;
    regions.expect(first, &export(&regions), 3, &format!("node {} is down", complete[0].id)).await;
    assert_eq!(exported(&regions, "orders"), 10);

    // The others start between the two commands.
    regions.first.heal();
    until_readable(&regions, 3).await;
    regions.expect(first, "rejoinStandby --yes", 1, "has 100 lost messages").await;

    // They come back after the lagging one has rejoined.
    complete.iter().for_each(|node| node.kill());
    regions.expect(first, "rejoinStandby --yes", 0, "keeps a replica as it is").await;
    regions.first.heal();
    until_readable(&regions, 2).await;
    regions.expect(first, "rejoinStandby --yes", 1, "has 100 lost messages").await;

    regions.expect(first, &export(&regions), 0, "100 messages").await;
    assert_eq!(exported(&regions, "orders"), 100);
    regions.expect(first, &export(&regions), 1, "name a new directory").await;
    regions.expect(first, "rejoinStandby --yes", 0, "copies the data anew").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_names_the_messages_of_a_lost_bucket_and_the_deleted_ones() {
    let stores = Scratch::new();
    let bucket = stores.path().join("tier");
    let tier = url(&bucket);
    let regions =
        Regions::start(Cluster::of(1), 1, &[("tier.url", &tier), ("tier.local_time", "365days")])
            .await;
    let first = regions.at_first();
    let old = &regions.first.nodes[0];
    let standby = &regions.second[0].nodes[0];

    let tiered = "updateTopic -t events -w 1 --retentionMs forever --localTime 1s";
    for line in [tiered, "updateTopic -t brief -w 1", "sendMessage -t brief -p replicated"] {
        regions.expect(first, line, 0, "").await;
    }
    regions.until_nothing_is_missing(regions.at_second()).await;
    standby.kill();

    regions.expect(first, "sendMessage -t brief -p purged", 0, "").await;
    regions.expect(first, "sendMessage -t events -p offloaded", 0, "").await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    until(&regions, first, "tierStatus -t events", |status| {
        status["brokers"][0]["topics"][0]["offloaded_messages"] == 1
    })
    .await;
    let purge = format!("purgeMessages -t brief -e {} --yes", proto::clock::wall_now().0);
    regions.expect(first, &purge, 0, "").await;

    fail_over(&regions).await;
    old.start();
    until_readable(&regions, 1).await;
    fs::rename(&bucket, stores.path().join("away")).unwrap();

    let unreadable = "topic events, queue 0, offsets 0 to 0";
    regions.expect(first, &export(&regions), 3, unreadable).await;
    regions.expect(first, &export(&regions), 3, "brief, queue 0, offsets 1 to 1: expired").await;
    assert_eq!(exported(&regions, "orders"), 5);

    regions.expect(first, "rejoinStandby --yes", 1, unreadable).await;
    regions.expect(first, "rejoinStandby --yes --discardUnexported", 0, unreadable).await;
    assert_forced(standby, "Standby/Promote");
    assert_forced(old, "Standby/Rejoin");
}
