//! Failover, and what becomes of the replicas that it leaves behind.

use std::collections::BTreeSet;
use std::fs;

use proto::v2::MessageType;
use raftmq_client::{ClientConfig, Message};
use tests::cluster::{CATCH_UP, DRAIN};
use tests::consumer::Consumer;
use tests::{Cluster, Producer, eventually};

use super::TOPIC;
use super::regions::{Regions, ids, until_ready};
use crate::operations::prometheus::{assert_fire, scrape, scrape_when_aged};

fn set(ids: Vec<String>) -> BTreeSet<String> {
    ids.into_iter().collect()
}

/// Exports the lost messages of a region, and returns those of `orders`.
pub(super) async fn export(regions: &Regions, nameserver: std::net::SocketAddr) -> Vec<String> {
    let dir = regions.first.scratch.path().join("lost");
    let line = format!("exportLostMessages --dir {}", dir.display());
    regions.expect(nameserver, &line, 0, "messages, from broker-a").await;
    ids(&fs::read_to_string(dir.join("orders.jsonl")).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_loses_what_the_lag_showed_and_the_first_region_gives_it_back() {
    let regions = Regions::start(Cluster::of(3).alone(), 3, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let standbys = &regions.second[0].nodes;
    regions.first.topic_of("reminders", 1, MessageType::Delay).await;
    let producer = regions.producer(first);
    regions.expect(first, "sendMessage -t reminders -p kept --delayMs 3600000", 0, "").await;
    assert_eq!(producer.send(20, 2).await, 20);
    regions.until_nothing_is_missing(second).await;
    let healthy = scrape(&regions.first).await;
    // The logs differ: the first standby lacks 10 messages more than the second.
    standbys[0].kill();
    assert_eq!(producer.send(10, 2).await, 10);
    let (leader, _) = regions.first.leader().await;
    eventually("two standbys have them", CATCH_UP, async || {
        let own = standbys[1].status().await.unwrap();
        let last = leader.status().await.unwrap().last;
        (own.last == last).then_some(()).ok_or(own.to_string())
    })
    .await;
    let sent_ms = proto::clock::wall_now().0;
    regions
        .until_status(first, "the leader knows that", |it| {
            it["loss"]["complete_until_ms"].as_u64() > Some(sent_ms)
        })
        .await;
    standbys[1].kill();
    standbys[2].kill();
    regions
        .until_status(first, "no standby responds", |it| {
            it["standbys"].as_array().unwrap().iter().all(|it| it["connected"] == false)
        })
        .await;
    let replicated = set(regions.stored(first).await);
    assert_eq!(producer.send(7, 2).await, 7);
    regions.expect(first, "sendMessage -t reminders -p lost --delayMs 3600000", 0, "").await;
    let all = set(regions.stored(first).await);
    assert_eq!(regions.json(first, "standbyStatus").await["brokers"][0]["loss"]["messages"], 8);
    assert_eq!(leader.metric("raftmq_standby_lag_messages").await.unwrap(), 8.0);
    let lag = "raftmq_standby_lag_seconds";
    let behind = scrape_when_aged(&regions.first, &healthy, lag).await;
    assert_fire(&healthy, &behind, &[lag], 120, &["StandbyBehind", "StandbyDown"]);
    regions.kill_first();

    standbys[0].start();
    regions
        .until_status(second, "one standby is back", |it| {
            it["standbys"].as_array().unwrap().iter().any(|it| it["connected"] == true)
        })
        .await;
    regions.expect(second, "promoteStandby --yes", 1, "needs 2 of the 3 standbys").await;
    standbys[1].start();
    regions
        .until_status(second, "two standbys are back", |it| {
            it["standbys"].as_array().unwrap().iter().filter(|it| it["connected"] == true).count()
                == 2
        })
        .await;
    regions.expect(second, "promoteStandby", 1, "missing messages").await;
    regions.expect(second, "promoteStandby --yes", 0, "broker-a is promoted").await;
    regions.expect(second, "promoteStandby --yes", 0, "already active in the region of").await;
    assert_eq!(set(regions.stored(second).await), replicated);
    standbys[2].start();
    until_ready(&standbys[2]).await;
    assert_eq!(regions.producer(second).send(15, 2).await, 15);

    // The first region returns. It acknowledges nothing, and sends its clients to the second.
    regions.first.heal();
    regions.until_superseded(first, 3).await;
    for node in &regions.first.nodes {
        assert!(!node.is_ready().await && !node.process().log().contains("diverged"));
        node.restart();
    }
    regions.until_superseded(first, 3).await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    regions.expect(first, "promoteStandby --yes --force", 1, "run rejoinStandby first").await;
    assert_eq!(set(export(&regions, first).await), &all - &replicated);
    let reminders =
        fs::read_to_string(regions.first.scratch.path().join("lost/reminders.jsonl")).unwrap();
    assert!(
        reminders.lines().count() == 1 && reminders.contains(r#""body":"lost""#),
        "{reminders}"
    );
    let file = regions.first.scratch.path().join("lost/orders.jsonl");
    regions
        .expect(second, &format!("importMessages -t orders -f {}", file.display()), 0, "7")
        .await;

    regions.expect(first, "rejoinStandby", 1, "with 8 messages").await;
    regions.expect(first, "rejoinStandby --yes", 0, "copies the data anew").await;
    regions.until_nothing_is_missing(first).await;
    regions.first.nodes[0].restart();
    regions.until_nothing_is_missing(first).await;
    regions.switch(first, "--yes", "is switched").await;
    let stored = regions.stored(first).await;
    assert!(stored.len() == 57 && set(stored).is_superset(&all));
    let mut consumer = Consumer::new(&[first], "billing", TOPIC, &regions.first.ledger);
    consumer.receives_everything(DRAIN).await;
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_failover_stops_the_living_leader_and_can_be_reversed_by_another() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let old = &regions.first.nodes[0];
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    regions.until_nothing_is_missing(second).await;
    let healthy = scrape(&regions.first).await;
    regions.expect(second, "promoteStandby --yes --force", 0, "is promoted").await;
    regions.until_superseded(first, 1).await;
    let direct = Producer::new(&[old.addresses.client], TOPIC, &regions.first.ledger);
    let (number, message) = direct.next_message();
    direct.attempt(number, &message).await.unwrap_err();
    assert_fire(&healthy, &scrape(&regions.first).await, &[], 5, &["ReplicaSuperseded"]);

    // Its data stays while there is nothing to copy from.
    let promoted = &regions.second[0].nodes[0];
    promoted.kill();
    regions.until_status(first, "the leader is out of reach", |it| it["leader_id"] == 0).await;
    regions.expect(first, "rejoinStandby --yes", 1, "keeps its data").await;
    promoted.start();
    regions.until_superseded(first, 1).await;
    regions.expect(first, "rejoinStandby --yes", 0, "").await;
    assert_eq!(regions.producer(second).send(5, 1).await, 5);
    regions.until_nothing_is_missing(first).await;

    promoted.kill();
    regions.expect(first, "promoteStandby --yes", 0, "is promoted").await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    promoted.start();
    regions.until_superseded(second, 1).await;
    regions.expect(second, "rejoinStandby --yes", 0, "").await;
    regions.until_nothing_is_missing(second).await;
    assert_eq!(regions.stored(second).await.len(), 15);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_was_down_with_the_longest_log_keeps_it() {
    let regions = Regions::start(Cluster::of(1), 3, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let standbys = &regions.second[0].nodes;
    standbys[0].kill();
    standbys[1].kill();
    assert_eq!(regions.producer(first).send(6, 1).await, 6);
    let last = regions.first.nodes[0].status().await.unwrap().last;
    eventually("the third standby has applied them", CATCH_UP, async || {
        let status = standbys[2].status().await.unwrap();
        (status.applied >= last).then_some(()).ok_or(status.to_string())
    })
    .await;
    standbys[2].stop().await;
    regions.kill_first();
    standbys[0].start();
    standbys[1].start();
    regions
        .until_status(second, "two standbys are back", |it| {
            it["standbys"].as_array().unwrap().iter().filter(|it| it["connected"] == true).count()
                == 2
        })
        .await;
    regions.expect(second, "promoteStandby --yes", 0, "does not respond").await;
    assert_eq!(regions.producer(second).send(3, 1).await, 3);

    standbys[2].start();
    regions.until_superseded(second, 1).await;
    assert_eq!(export(&regions, second).await.len(), 6);
    regions.expect(second, "rejoinStandby --yes", 0, "").await;
    until_ready(&standbys[2]).await;
    // It has a vote again.
    standbys[0].kill();
    assert_eq!(regions.producer(second).send(3, 1).await, 3);
    assert_eq!(regions.stored(second).await.len(), 6);
    regions.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_leader_does_not_guess_the_loss_and_a_lost_half_message_is_exported() {
    let regions = Regions::start(Cluster::of(1), 1, &[]).await;
    let first = regions.at_first();
    let second = regions.at_second();
    let old = &regions.first.nodes[0];
    let standby = &regions.second[0].nodes[0];
    regions.first.topic_of("payments", 1, MessageType::Transaction).await;
    assert_eq!(regions.producer(first).send(5, 1).await, 5);
    regions.until_nothing_is_missing(second).await;
    standby.kill();
    let config = ClientConfig::new(&first.to_string()).unwrap();
    let producer =
        raftmq_client::Producer::builder(config).topic("payments").build().await.unwrap();
    let open = producer.send_transactional(Message::new("payments", "undecided")).await.unwrap();
    old.restart();
    until_ready(old).await;
    regions.until_status(first, "it leads again", |it| it["leader_id"] == 1).await;
    assert!(regions.json(first, "standbyStatus").await["brokers"][0]["loss"].is_null());
    regions.expect(first, "standbyStatus", 0, "unknown").await;

    old.kill();
    standby.start();
    regions.until_status(second, "it is back", |it| it["standbys"][0]["connected"] == true).await;
    regions.expect(second, "promoteStandby --yes", 0, "is promoted").await;
    old.start();
    regions.until_superseded(first, 1).await;
    let dir = regions.first.scratch.path().join("lost");
    let line = format!("exportLostMessages --dir {}", dir.display());
    regions.expect(first, &line, 0, "1 are half messages without an outcome").await;
    let file = dir.join("payments.unresolved.jsonl");
    assert!(fs::read_to_string(&file).unwrap().contains(r#""body":"undecided""#));
    drop(open);
    let line = format!("importMessages -t payments -f {}", file.display());
    regions.expect(second, &line, 0, "1").await;
    regions.expect(second, "printMsg -t payments", 0, "undecided").await;
}
