//! The guarantees for acknowledged messages.

use std::time::{Duration, Instant};

use jepsen::Outcome;
use proto::v2;
use tests::cluster::{CATCH_UP, DRAIN, ELECTION};
use tests::consumer::{BATCH, INVISIBLE};
use tests::rpc::DEADLINE;
use tests::{Cluster, eventually};

/// The checker also requires dense offsets.
#[tokio::test(flavor = "multi_thread")]
async fn every_group_receives_every_acknowledged_message() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;

    let sent = cluster.producer("orders").send(2_000, 64).await;
    assert_eq!(sent, 2_000, "without a fault every send is acknowledged");

    let verdict = cluster.finish_with_everything_received("orders", &["audit", "billing"]).await;
    assert_eq!((verdict.acknowledged, verdict.received), (2_000, 4_000), "{verdict}");
    assert_eq!(verdict.duplicates, 0, "no duplicates without faults: {verdict}");
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_messages_survive_the_leader() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    let producer = cluster.producer("orders");
    producer.send(300, 32).await;

    let (old, status) = cluster.leader().await;
    old.kill();
    let (new, after) = cluster.leader_after(status.term).await;
    assert_ne!(old.id, new.id);
    assert!(after.term > status.term);

    assert_eq!(producer.send(300, 32).await, 300, "two of three replicas are a quorum");
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    cluster.ledger.must_hold(&["audit"]);

    old.start();
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// The brokers are killed while sends are in flight.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_messages_survive_killing_all_brokers() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    for round in 0..3 {
        let sender = producer.clone();
        let sends = tokio::spawn(async move { sender.send(400, 32).await });
        let before = cluster.ledger.acknowledged();
        eventually("some sends of this round are acknowledged", ELECTION, async || {
            let now = cluster.ledger.acknowledged();
            if now > before + 50 { Ok(()) } else { Err(format!("round {round}: {now}")) }
        })
        .await;
        cluster.nodes.iter().for_each(|node| node.kill());
        cluster.nodes.iter().for_each(|node| node.start());
        sends.await.expect("senders end");
        cluster.leader().await;
    }
    let verdict = cluster.finish_with_everything_received("orders", &["audit", "billing"]).await;
    assert!(verdict.acknowledged >= 1_000, "{verdict}");
}

/// A leader dies with unreplicated entries. After its restart it must truncate them.
#[tokio::test(flavor = "multi_thread")]
async fn old_leader_truncates_its_conflicting_tail() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders");
    producer.send(50, 8).await;
    cluster.replicas_agree().await;

    // With its followers paused, the leader appends entries that it cannot commit.
    let (old, before) = cluster.leader().await;
    let followers = cluster.followers().await;
    followers.iter().for_each(|follower| follower.pause());
    let rpc = old.rpc();
    let mut attempts = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let (number, message) = producer.next_message();
        let rpc = rpc.clone();
        let ledger = cluster.ledger.clone();
        attempts.spawn(async move {
            let began = ledger.now();
            let result = rpc.send(&[message], DEADLINE).await;
            assert!(result.is_err(), "{number} was acknowledged by one replica out of three");
            let fate = Outcome::Unknown;
            let action = jepsen::Action::Send { message: number, fate, offset: None };
            ledger.record(began, action);
        });
    }
    let stranded = eventually("the leader has uncommitted entries", ELECTION, async || {
        let status = old.status().await.map_err(|e| e.to_string())?;
        if status.last > status.committed && status.last > before.last {
            Ok(status)
        } else {
            Err(status.to_string())
        }
    })
    .await;
    old.kill();
    followers.iter().for_each(|follower| follower.resume());
    attempts.join_all().await;

    let (_, after) = cluster.leader_after(stranded.term).await;
    assert_eq!(producer.send(200, 8).await, 200);
    old.start();
    eventually("the old leader follows", CATCH_UP, async || {
        let status = old.status().await.map_err(|e| e.to_string())?;
        let follows = status.term >= after.term && status.applied > stranded.last;
        if follows { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// Acks that the old leader accepted also stay in effect.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_honours_old_receipt_handles() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    cluster.producer("orders").send(40, 8).await;
    let mut consumer = cluster.consumer("audit", "orders");
    let mut held = Vec::new();
    eventually("all messages are in flight", DRAIN, async || {
        let poll = Duration::from_secs(5);
        held.extend(consumer.receive(BATCH, INVISIBLE, poll).await.map_err(|e| e.to_string())?);
        if held.len() >= 40 { Ok(()) } else { Err(format!("{} held", held.len())) }
    })
    .await;
    let (acked_before, acked_after) = held.split_at(20);
    assert_all_ok(&consumer.ack(acked_before).await.expect("acks"));

    let (old, status) = cluster.leader().await;
    old.kill();
    cluster.leader_after(status.term).await;

    let codes = eventually("the new leader accepts acks", ELECTION, async || {
        consumer.ack(acked_after).await.map_err(|e| e.to_string())
    })
    .await;
    assert_all_ok(&codes);
    // A repeated ack succeeds, since the first response may have been lost.
    assert_all_ok(&consumer.ack(acked_before).await.expect("acks"));
    let nothing = consumer.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await;
    assert_eq!(nothing.expect("an empty poll").len(), 0, "everything is acked");
    old.start();
    cluster.finish().await;
}

fn assert_all_ok(codes: &[i32]) {
    assert!(codes.iter().all(|code| *code == i32::from(v2::Code::Ok)), "{codes:?}");
}

/// Redelivery follows the invisible duration by at most 3 s, increments the attempt and invalidates
/// the old receipt handle.
#[tokio::test(flavor = "multi_thread")]
async fn unacked_message_is_redelivered() {
    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(1, 1).await;
    let mut consumer = cluster.consumer("audit", "orders");

    let invisible = Duration::from_secs(3);
    let taken = Instant::now();
    let first = consumer.receive(BATCH, invisible, Duration::from_secs(5)).await.expect("received");
    assert_eq!((first.len(), first[0].attempt), (1, 1));
    let second = eventually("the message is redelivered", DRAIN, async || {
        let again = consumer.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await;
        let again = again.map_err(|e| e.to_string())?;
        if again.is_empty() { Err("nothing".to_owned()) } else { Ok(again) }
    })
    .await;
    let after = taken.elapsed();
    assert!(after >= invisible, "redelivered after {after:?}");
    tests::assert_timing!(
        after <= invisible + Duration::from_secs(3),
        "redelivered after {after:?}"
    );
    assert_eq!((second[0].id.as_str(), second[0].attempt), (first[0].id.as_str(), 2));

    let late = consumer.ack(&first).await.expect("a response");
    assert_eq!(late, [i32::from(v2::Code::InvalidReceiptHandle)]);
    assert_all_ok(&consumer.ack(&second).await.expect("acks"));
    cluster.ledger.must_hold(&["audit"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn zero_invisible_duration_redelivers_immediately() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(1, 1).await;
    let mut consumer = cluster.consumer("audit", "orders");
    let first = consumer.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await.expect("received");
    assert_eq!(first.len(), 1);

    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let back = rpc.change_invisible_duration("audit", "orders", first[0].entry(), Duration::ZERO);
    back.await.expect("released");
    let start = Instant::now();
    let second =
        consumer.receive(BATCH, INVISIBLE, Duration::from_secs(10)).await.expect("received");
    assert_eq!(second.len(), 1);
    assert_eq!(second[0].attempt, 2);
    tests::assert_timing!(start.elapsed() < Duration::from_secs(3), "{:?}", start.elapsed());
    assert_all_ok(&consumer.ack(&second).await.expect("acks"));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn send_wakes_a_long_poll() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 4).await;
    let mut consumer = cluster.consumer("audit", "orders");
    let waiting = tokio::spawn(async move {
        let got = consumer.receive(BATCH, INVISIBLE, Duration::from_secs(20)).await;
        (got.expect("received"), Instant::now())
    });
    // Lets the poll start waiting. If it has not, the test passes but checks less.
    tokio::time::sleep(Duration::from_millis(700)).await;
    cluster.producer("orders").send(1, 1).await;
    let sent = Instant::now();
    let (got, at) = waiting.await.expect("the poll ends");
    assert_eq!(got.len(), 1);
    let lag = at.saturating_duration_since(sent);
    tests::assert_timing!(lag < Duration::from_millis(1000), "woken {lag:?} after the send");
    cluster.finish().await;
}

/// The filter must not affect other consumer groups.
#[tokio::test(flavor = "multi_thread")]
async fn tag_filter_delivers_only_matching_messages() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 2).await;
    for tag in ["red", "green", "blue"] {
        cluster.producer("orders").with_tag(tag).send(30, 8).await;
    }
    let mut filtering = cluster.consumer("filtering", "orders").with_filter("red || blue");
    let mut tags = Vec::new();
    eventually("the matching messages arrive", DRAIN, async || {
        let got = filtering.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await;
        let got = got.map_err(|e| e.to_string())?;
        let done = got.is_empty();
        let tag = |d: &tests::consumer::Delivery| d.raw.system_properties.clone()?.tag;
        tags.extend(got.iter().filter_map(tag));
        if done { Ok(()) } else { Err(format!("{} so far", tags.len())) }
    })
    .await;
    let count = |tag: &str| tags.iter().filter(|t| *t == tag).count();
    assert_eq!((count("red"), count("blue"), tags.len()), (30, 30, 60));
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// A client resends after a lost response, and must get the same result.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_send_is_stored_once_even_across_leaders() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    let (number, message) = producer.next_message();
    producer.attempt(number, &message).await.expect("stored");
    producer.attempt(number, &message).await.expect("the same response");

    let (old, status) = cluster.leader().await;
    old.kill();
    cluster.leader_after(status.term).await;
    eventually("the new leader responds", ELECTION, async || {
        producer.attempt(number, &message).await.map_err(|e| e.to_string())
    })
    .await;
    old.start();
    let verdict = cluster.finish_with_everything_received("orders", &["audit"]).await;
    assert_eq!((verdict.acknowledged, verdict.received, verdict.duplicates), (1, 1, 0));
}
