//! Receives with a short poll time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tests::cluster::ELECTION;
use tests::{Cluster, Consumer, eventually};
use tokio::task::JoinSet;

/// A poll whose deadline is closer than the shortest long poll gets what there is, at whichever
/// node it is asked.
#[tokio::test(flavor = "multi_thread")]
async fn a_short_poll_gets_messages_through_a_follower() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(8, 1).await;
    for follower in cluster.followers().await {
        let point = [follower.addresses.client];
        let group = format!("group-{}", follower.id);
        let mut consumer = Consumer::new(&point, &group, "orders", &cluster.ledger);
        let what = format!("{follower:?} hands messages out");
        eventually(&what, ELECTION, async || {
            let (invisible, poll) = (Duration::from_secs(30), Duration::from_millis(200));
            let found = consumer.receive(32, invisible, poll).await.map_err(|e| e.to_string())?;
            if found.is_empty() { Err("nothing".to_owned()) } else { Ok(()) }
        })
        .await;
    }
    cluster.finish().await;
}

/// A node that stops takes polls for a while yet. What it says to them has to be true.
#[tokio::test(flavor = "multi_thread")]
async fn a_poll_at_a_node_that_stops_gets_what_is_there() {
    /// More than the polls can take while a node stops, however long it may take for that.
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
            let mut answers = 0;
            while !ended.load(Ordering::Relaxed) {
                let (invisible, poll) = (Duration::from_secs(30), Duration::from_millis(200));
                if let Ok(found) = consumer.receive(1, invisible, poll).await {
                    assert!(!found.is_empty(), "after {answers} answers");
                    answers += 1;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            answers
        });
    }
    follower.stop().await;
    ended.store(true, Ordering::Relaxed);
    let answers: usize = polls.join_all().await.into_iter().sum();
    assert!(0 < answers && answers < MESSAGES, "{answers} answers");
    follower.start();
    cluster.finish().await;
}
