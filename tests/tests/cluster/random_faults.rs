//! Random kills, pauses and stops under load.

use std::time::Duration;

use tests::Cluster;
use tests::faults::{break_and_heal, seed};
use tokio::sync::watch;

/// The duration of the fault phase. `MQTEST_FAULT_SECONDS` overrides it.
fn duration() -> Duration {
    let seconds = std::env::var("MQTEST_FAULT_SECONDS").ok().and_then(|s| s.parse().ok());
    Duration::from_secs(seconds.unwrap_or(tests::scaled(15, 45)))
}

/// Every group receives all acknowledged messages, offsets are dense and never reused, and no
/// delivered message disappears.
#[tokio::test(flavor = "multi_thread")]
async fn guarantees_hold_under_random_kills_pauses_and_restarts() {
    let seed = seed("random faults");
    let cluster = Cluster::of(3).nameservers(2).start().await;
    cluster.topic("orders", 4).await;
    let (stop, stopped) = watch::channel(false);

    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let producer = cluster.producer("orders");
        let stopped = stopped.clone();
        clients.spawn(async move {
            while !*stopped.borrow() {
                producer.send_one().await;
            }
        });
    }
    // One group consumes throughout, so that the checker can detect messages that later disappear.
    for _ in 0..2 {
        let mut consumer = cluster.consumer("live", "orders");
        let stopped = stopped.clone();
        clients.spawn(async move { consumer.consume_until(stopped).await });
    }

    let faults = break_and_heal(&cluster, seed, duration()).await;
    stop.send(true).expect("the clients are running");
    clients.join_all().await;

    let verdict = cluster.finish_with_everything_received("orders", &["live", "late"]).await;
    eprintln!("{} faults: {verdict}", faults.len());
    assert!(verdict.acknowledged > 100, "too few sends: {verdict}");
}
