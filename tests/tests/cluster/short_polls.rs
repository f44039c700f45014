//! Receives with a short poll time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::cluster::ELECTION;
use tests::{Cluster, Consumer, eventually};
use tokio::task::JoinSet;

/// A deadline below the minimum long-poll time still returns available messages, at any node.
#[tokio::test(flavor = "multi_thread")]
async fn a_short_poll_gets_messages_through_a_follower() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(8, 1).await;
    for follower in cluster.followers().await {
        let point = [follower.addresses.client];
        let group = format!("group-{}", follower.id);
        let mut consumer = Consumer::new(&point, &group, "orders", &cluster.ledger);
        let description = format!("{follower:?} delivers messages");
        eventually(&description, ELECTION, async || {
            let invisible = Duration::from_secs(30);
            let poll = Duration::from_millis(200);
            let found = consumer.receive(32, invisible, poll).await.map_err(|e| e.to_string())?;
            if found.is_empty() { Err("nothing".to_owned()) } else { Ok(()) }
        })
        .await;
    }
    cluster.finish().await;
}

/// A stopping node still accepts polls, and must not return empty ones while there are messages.
#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_never_returns_a_false_empty_poll() {
    /// More than the polls can receive during the slowest shutdown.
    const MESSAGES: usize = 12_000;
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send_batches(MESSAGES, 60, 4).await;
    let follower = cluster.followers().await.remove(0);
    let ended = Arc::new(AtomicBool::new(false));
    let mut polls = JoinSet::new();
    for _ in 0..8 {
        let point = [follower.addresses.client];
        let mut consumer = Consumer::new(&point, "audit", "orders", &cluster.ledger);
        let ended = Arc::clone(&ended);
        polls.spawn(async move {
            let mut responses = 0;
            while !ended.load(Ordering::Relaxed) {
                let invisible = Duration::from_secs(30);
                let poll = Duration::from_millis(200);
                if let Ok(found) = consumer.receive(1, invisible, poll).await {
                    assert!(!found.is_empty(), "after {responses} responses");
                    responses += 1;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            responses
        });
    }
    follower.stop().await;
    ended.store(true, Ordering::Relaxed);
    let responses: usize = polls.join_all().await.into_iter().sum();
    assert!(0 < responses && responses < MESSAGES, "{responses} responses");
    follower.start();
    cluster.finish().await;
}
