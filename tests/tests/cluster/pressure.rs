//! Overload, backlogs and write amplification: resource bounds, and isolation of producers from
//! consumers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jepsen::{Action, Outcome};
use tests::cluster::DRAIN;
use tests::node::Node;
use tests::rpc::Rpc;
use tests::{Cluster, Failure, Producer, Written, eventually};

const MIB: u64 = 1 << 20;

/// The sorted latencies of `count` sends, `concurrency` at a time.
async fn latencies(producer: &Producer, count: usize, concurrency: usize) -> Vec<Duration> {
    let mut senders = tokio::task::JoinSet::new();
    for _ in 0..concurrency {
        let producer = producer.clone();
        senders.spawn(async move {
            let mut samples = Vec::new();
            for _ in 0..count / concurrency {
                let start = Instant::now();
                assert_eq!(producer.send_one().await, Outcome::Done);
                samples.push(start.elapsed());
            }
            samples
        });
    }
    let mut all: Vec<Duration> = senders.join_all().await.into_iter().flatten().collect();
    all.sort();
    all
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() - 1) * percent / 100]
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_does_not_slow_producers_and_drains_under_load() {
    let cluster = Cluster::of(3).alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(1024);
    // Create the group, so that it keeps its offsets while it is offline.
    cluster.producer("orders").send(10, 2).await;
    cluster.consumer("offline", "orders").receives_everything(DRAIN).await;

    latencies(&producer, 500, 16).await;
    let empty = latencies(&producer, 2_000, 16).await;
    let waiting = tests::scaled(6_000, 60_000);
    producer.send_batches(waiting, 64, 8).await;
    let behind = latencies(&producer, 2_000, 16).await;
    let before = percentile(&empty, 99);
    let after = percentile(&behind, 99);
    eprintln!(
        "sends with 16 in flight, 1 KiB, 3 replicas, sync flush: p50 {:?} and p99 {before:?} without a \
         backlog, p50 {:?} and p99 {after:?} behind {waiting} messages",
        percentile(&empty, 50),
        percentile(&behind, 50)
    );
    // Allow twice the p99, plus the scheduling jitter of a shared two-core machine.
    tests::assert_timing!(
        after <= 2 * before + Duration::from_millis(25),
        "{before:?} became {after:?}"
    );

    let stop = Arc::new(AtomicBool::new(false));
    let sender = producer.clone();
    let stopped = Arc::clone(&stop);
    let sends = tokio::spawn(async move {
        let mut done = 0_u64;
        while !stopped.load(Ordering::Relaxed) {
            done += u64::from(sender.send_one().await == Outcome::Done);
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        done
    });
    let start = Instant::now();
    let backlog = cluster.ledger.acknowledged();
    let mut consumers = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let mut consumer = cluster.consumer("offline", "orders");
        let ledger = Arc::clone(&cluster.ledger);
        consumers.spawn(async move {
            while ledger.received("offline") < backlog {
                assert!(start.elapsed() < 2 * DRAIN, "the backlog is not drained");
                consumer.drain_for(Duration::from_secs(1)).await;
            }
        });
    }
    consumers.join_all().await;
    let took = start.elapsed();
    stop.store(true, Ordering::Relaxed);
    let sent_during_drain = sends.await.expect("the sender ends");
    eprintln!("{backlog} messages drained in {took:?} while {sent_during_drain} were sent");
    assert!(sent_during_drain > 0, "no send succeeded during the drain");
    tests::assert_timing!(
        sent_during_drain > tests::scaled(5, 50),
        "only {sent_during_drain} sends succeeded during the drain"
    );
    cluster.finish_with_everything_received("orders", &["offline"]).await;
}

/// A bounded part of a burst far above disk throughput is accepted, and the rest is refused as
/// retryable. Memory stays bounded, no election occurs, and service is normal afterwards.
#[tokio::test(flavor = "multi_thread")]
async fn overload_is_refused_early_with_bounded_memory() {
    const BOUND: u64 = 8 * MIB;
    const BODY: usize = 256 << 10;
    let bound = format!("{}MiB", BOUND / MIB);
    let cluster = Cluster::of(3).alone().set("limits.send_bytes", &bound).start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    cluster.producer("orders").send(500, 16).await;
    let (leader, before) = cluster.leader().await;
    let resident = leader.memory().expect("it runs");

    let peak = Arc::new(AtomicU64::new(0));
    let watch = tokio::spawn(watch_memory(Arc::clone(&leader), Arc::clone(&peak)));
    let mut burst = tokio::task::JoinSet::new();
    for _ in 0..128 {
        let rpc = Rpc::new(leader.addresses.client);
        let producer = producer.clone();
        let ledger = Arc::clone(&cluster.ledger);
        burst.spawn(async move {
            let mut refused = 0_u64;
            for _ in 0..8 {
                let (number, message) = producer.next_message();
                let began = ledger.now();
                let result = rpc.send(&[message], Duration::from_secs(30)).await;
                let (fate, offset) = match &result {
                    Ok(entries) => (Outcome::Done, u64::try_from(entries[0].offset).ok()),
                    Err(Failure::NotDone { code, .. }) => {
                        assert_eq!(*code, 42_900, "{result:?}");
                        refused += 1;
                        (Outcome::Refused, None)
                    }
                    Err(Failure::Rejected { .. } | Failure::Unknown { .. }) => {
                        panic!("an overload is refused, not {result:?}")
                    }
                };
                ledger.record(began, Action::Send { message: number, fate, offset });
            }
            refused
        });
    }
    let refused: u64 = burst.join_all().await.into_iter().sum();
    watch.abort();
    let peak = peak.load(Ordering::Relaxed);
    eprintln!(
        "burst of {} MiB: {refused} of 1024 sends refused; resident {} MiB, at most {} MiB",
        1024 * BODY as u64 / MIB,
        resident / MIB,
        peak / MIB
    );
    assert!(refused > 0, "the burst was no overload");
    assert!(refused < 1024, "no send was accepted");
    // Each admitted byte is held in the request, the entry, the appends to two followers and the
    // transport's buffers. The constant covers the cached part of the log.
    let growth = peak.saturating_sub(resident);
    assert!(growth < 16 * BOUND + 128 * MIB, "memory grew by {} MiB", growth / MIB);

    let (same, after) = cluster.leader().await;
    assert_eq!((same.id, after.term), (leader.id, before.term), "an overload causes no election");
    let small = cluster.producer("orders");
    assert_eq!(small.send(500, 16).await, 500, "full service afterwards");
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_broker_gives_back_the_memory_of_a_burst() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 4).await;
    let (leader, _) = cluster.leader().await;
    let before = leader.anonymous_memory().expect("it runs");

    let producer = cluster.producer("orders").with_bodies_of(3 << 20);
    assert_eq!(producer.send(48, 24).await, 48);

    eventually("the memory is given back", DRAIN, async || {
        let kept = leader.anonymous_memory().expect("it runs").saturating_sub(before) / MIB;
        if kept < 48 { Ok(()) } else { Err(format!("{kept} MiB more than before the burst")) }
    })
    .await;
    cluster.finish().await;
}

async fn watch_memory(node: Arc<Node>, peak: Arc<AtomicU64>) {
    loop {
        if let Ok(resident) = node.memory() {
            peak.fetch_max(resident, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Each replica writes each body once, because the log is also the message store.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_writes_hardly_more_than_the_bodies() {
    const BODY: usize = 1024;
    let count: usize = tests::scaled(64 << 10, 256 << 10);
    let cluster = Cluster::of(3).alone().start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    producer.send_batches(1_000, 64, 4).await;
    let written = Written::by(&cluster).await;
    let start = Instant::now();
    producer.send_batches(count, 64, 8).await;
    let took = start.elapsed();
    let label = format!("1 KiB, batches of 64, 3 replicas, sync flush, {took:?}");
    written.holds_each_body_once(&label, (count * BODY) as u64).await;
    cluster.finish().await;
}
