//! Redelivered and dead-lettered messages: their bodies are not written again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::admin;
use tests::cluster::DRAIN;
use tests::consumer::BATCH;
use tests::operation;
use tests::{Cluster, Written};

const POLL: Duration = Duration::from_secs(2);
/// Longer than the test.
const INVISIBLE: Duration = Duration::from_secs(300);

/// Every message is delivered twice, dead-lettered, read as a dead letter, redriven and consumed.
#[tokio::test(flavor = "multi_thread")]
async fn retried_and_dead_lettered_body_is_written_once() {
    const BODY: usize = 64 << 10;
    const COUNT: usize = 600;
    let cluster = Cluster::of(tests::scaled(1, 3)).alone().start().await;
    cluster.topic("orders", 4).await;
    let config = admin::GroupConfig {
        group: "audit".to_owned(),
        max_attempts: 2,
        ..admin::GroupConfig::default()
    };
    cluster.consumer_group(config).await;
    let written = Written::by(&cluster).await;
    assert_eq!(cluster.producer("orders").with_bodies_of(BODY).send(COUNT, 8).await, COUNT);

    let attempts = release_all(&cluster, COUNT).await;
    assert_eq!(attempts.len(), COUNT);
    assert!(attempts.values().all(|seen| *seen == [1, 2]), "{attempts:?}");
    assert_eq!(consume(&cluster, "undertaker", "%DLQ%audit", COUNT).await, COUNT);

    let (leader, _) = cluster.leader().await;
    assert_eq!(operation::redrive(&leader.rpc(), "audit").await, COUNT as u64);
    assert_eq!(consume(&cluster, "audit", "orders", COUNT).await, COUNT);

    let label = "64 KiB, delivered twice, dead-lettered, redriven and consumed";
    written.holds_each_body_once(label, (COUNT * BODY) as u64).await;
    cluster.finish().await;
}

/// Receives and immediately releases messages until none is left. Returns each one's attempts.
async fn release_all(cluster: &Cluster, count: usize) -> BTreeMap<String, Vec<u32>> {
    let mut consumer = cluster.consumer("audit", "orders");
    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let mut attempts = BTreeMap::<String, Vec<u32>>::new();
    let start = Instant::now();
    let mut deliveries = 0;
    while deliveries < 2 * count {
        assert!(start.elapsed() < DRAIN, "{deliveries} deliveries");
        let got = consumer.receive(BATCH, INVISIBLE, POLL).await.expect("a receive succeeds");
        deliveries += got.len();
        for delivery in got {
            attempts.entry(delivery.id.clone()).or_default().push(delivery.attempt);
            let entry = delivery.entry();
            rpc.change_invisible_duration("audit", "orders", entry, Duration::ZERO)
                .await
                .expect("it is released");
        }
    }
    // The next receive finds their attempts exhausted, and dead-letters them.
    let rest = consumer.receive(BATCH, INVISIBLE, POLL).await.expect("a receive succeeds");
    assert_eq!(rest.len(), 0, "a third attempt");
    attempts
}

async fn consume(cluster: &Cluster, group: &str, topic: &str, count: usize) -> usize {
    let mut consumer = cluster.consumer(group, topic);
    let mut received = 0;
    let start = Instant::now();
    while received < count && start.elapsed() < DRAIN {
        let got = consumer.receive(BATCH, INVISIBLE, POLL).await.expect("a receive succeeds");
        assert!(got.iter().all(|delivery| delivery.message.is_some()), "a body was changed");
        if !got.is_empty() {
            consumer.ack(&got).await.expect("it is acknowledged");
        }
        received += got.len();
    }
    received
}
