//! The producer's features.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_client::{
    ClientConfig, Discovery, Error, Message, Outcome, Producer, Propagation, QueueSelector,
};
use tests::cluster::DRAIN;
use tests::eventually;

use super::{Received, TestEnv, send, text, texts};

/// In one queue, at consecutive offsets.
pub(super) async fn batch_is_stored_contiguously(env: &TestEnv<'_>) {
    const SIZE: i64 = 10;
    let topic = &env.topic("batches").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let batch = async |name: &str| {
        let messages = (0..SIZE).map(|n| Message::new(topic, format!("{name} {n}"))).collect();
        let receipts = producer.send_batch(messages).await.expect("stored");
        let first = receipts[0].offset();
        let offsets: Vec<i64> = receipts.iter().map(raftmq_client::SendReceipt::offset).collect();
        assert_eq!(offsets, (first..first + SIZE).collect::<Vec<_>>());
    };
    batch("before").await;
    env.half_way().await;
    batch("after").await;
    let all = env.drain("reader-of-batches", topic, 20).await;
    for name in ["before", "after"] {
        let of = all.iter().filter(|message| text(message).starts_with(name));
        let queues: BTreeSet<_> = of.map(|message| message.queue().id()).collect();
        assert_eq!(queues.len(), 1, "{name}");
    }
    producer.close().await;
}

/// A key keeps its queue across a failover, and keys are spread over all queues.
pub(super) async fn key_maps_to_one_queue(env: &TestEnv<'_>) {
    let topic = &env.topic("keys").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let of_each = async |when: &str| {
        for key in 0..8 {
            let message = Message::new(topic, format!("{when} {key}")).key(key.to_string());
            let selector = QueueSelector::hash(key.to_string());
            producer.send_to(message, &selector).await.expect("stored");
        }
    };
    of_each("before").await;
    env.half_way().await;
    of_each("after").await;
    let all = env.drain("reader-of-keys", topic, 16).await;
    let queues = |key: i32| -> BTreeSet<i32> {
        let key = key.to_string();
        let of = all.iter().filter(|message| message.keys()[0] == key);
        of.map(|message| message.queue().id()).collect()
    };
    assert!((0..8).all(|key| queues(key).len() == 1), "a key has one queue");
    let used: BTreeSet<i32> = (0..8).flat_map(queues).collect();
    assert_eq!(used.len(), 2, "keys are spread");
    producer.close().await;
}

/// Each submitted message gets a callback. One-way sends get none.
pub(super) async fn callbacks_get_send_results(env: &TestEnv<'_>) {
    const EACH: usize = 50;
    let topic = &env.topic("callbacks").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let stored: Arc<Mutex<usize>> = Arc::default();
    let submit = async |when: &str| {
        for n in 0..EACH {
            let stored = Arc::clone(&stored);
            let message = Message::new(topic, format!("{when} {n}"));
            let callback = move |result: Result<_, _>| {
                result.expect("stored after retries");
                *stored.lock() += 1;
            };
            producer.submit_with(message, callback).await.expect("submitted");
        }
        producer.send_one_way(Message::new(topic, format!("{when} one way"))).await.expect("sent");
    };
    submit("before").await;
    env.half_way().await;
    submit("after").await;
    producer.flush().await;
    assert_eq!(*stored.lock(), 2 * EACH);
    assert_eq!(env.drain("reader-of-callbacks", topic, 2 * EACH + 2).await.len(), 2 * EACH + 2);
    producer.close().await;
}

/// At its in-flight limit a producer fails or waits, as set. Only accepted messages are stored.
pub(super) async fn a_full_producer_refuses_or_waits(env: &TestEnv<'_>) {
    const CAPACITY: usize = 4;
    const MAX_SENDS: usize = 100_000;
    let topic = &env.topic("full").await;
    let small = || env.producer(topic).max_in_flight(CAPACITY);
    let failing = small().fail_fast(true).build().await.expect("it starts");
    let waiting = small().build().await.expect("it starts");
    let fill = async |when: &str| {
        let mut accepted = Vec::new();
        let refused = loop {
            assert!(accepted.len() < MAX_SENDS, "nothing is refused");
            match failing.submit(Message::new(topic, format!("{when} {}", accepted.len()))).await {
                Ok(sending) => accepted.push(sending),
                Err(error) => break error,
            }
        };
        assert!(matches!(refused, Error::Overloaded { in_flight: CAPACITY }), "{refused}");
        assert_eq!(refused.outcome(), Outcome::NotDone);
        assert!(accepted.len() >= CAPACITY, "only {} were accepted", accepted.len());
        let mut stored = accepted.len();
        for n in 0..5 * CAPACITY {
            let message = Message::new(topic, format!("{when}, patiently, {n}"));
            accepted.push(waiting.submit(message).await.expect("submitted after a wait"));
            stored += 1;
        }
        for sending in accepted {
            sending.await.expect("stored after retries");
        }
        stored
    };
    let before = fill("before").await;
    env.half_way().await;
    let after = fill("after").await;
    let all = env.drain("reader-of-full", topic, before + after).await;
    assert_eq!(all.len(), before + after, "refused messages are not stored");
    failing.close().await;
    waiting.close().await;
}

pub(super) async fn long_bodies_are_compressed(env: &TestEnv<'_>) {
    let topic = &env.topic("long").await;
    let builder = env.producer(topic).compress_from(1000);
    let producer = builder.build().await.expect("it starts");
    let before = "before ".repeat(1000);
    let after = "after ".repeat(1000);
    send(&producer, topic, &before).await;
    env.half_way().await;
    send(&producer, topic, &after).await;
    let all = env.drain("reader-of-long", topic, 2).await;
    assert_eq!(all.iter().map(text).collect::<BTreeSet<_>>(), [before, after].into());
    producer.close().await;
}

/// The listener continues the sender's trace.
pub(super) async fn trace_context_is_propagated(env: &TestEnv<'_>) {
    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let topic = &env.topic("traces").await;
    let sending = Propagation::new(|| Some(TRACE.to_owned()), |_, _| {});
    let producer = env.producer(topic).propagation(sending);
    let producer = producer.build().await.expect("it starts");
    let continued: Arc<Mutex<Vec<String>>> = Arc::default();
    let add = Arc::clone(&continued);
    let receiving = Propagation::new(|| None, move |_, trace| add.lock().push(trace.to_owned()));
    let got = Received::default();
    let consumer = got.listen(env.push(topic).propagation(receiving)).await;
    send(&producer, topic, "before").await;
    env.half_way().await;
    send(&producer, topic, "after").await;
    got.has(2).await;
    assert!(consumer.close().await);
    let continued = continued.lock().clone();
    assert!(continued.len() >= 2 && continued.iter().all(|trace| trace == TRACE), "{continued:?}");
    producer.close().await;
}

/// The address list that RaftMQ's NameServers serve.
pub(super) async fn nameservers_are_found_by_http(env: &TestEnv<'_>) {
    let topic = &env.topic("http").await;
    let page = env.cluster().nameservers[0].metrics;
    let discovery = Discovery::http(&format!("http://{page}/rocketmq/nsaddr")).expect("a URL");
    let config = ClientConfig::discovered_by(discovery);
    let producer = Producer::builder(config).topic(topic).build().await.expect("it starts");
    send(&producer, topic, "before").await;
    env.half_way().await;
    // The client has a single access point, which needs a moment to learn the new leader.
    eventually("a send is stored", DRAIN, async || {
        let sent = producer.send(Message::new(topic, "after")).await;
        sent.map(drop).map_err(|error| error.to_string())
    })
    .await;
    let all = env.drain("reader-of-http", topic, 2).await;
    assert_eq!(all.iter().map(text).collect::<BTreeSet<_>>(), texts(&["before", "after"]));
    producer.close().await;
}

/// Apache's proxy would drop message groups and delays in a batch, and mix up the encodings.
pub(super) async fn batches_keep_order_delays_and_encodings(env: &TestEnv<'_>) {
    use proto::v2::MessageType::{Delay, Fifo, Normal};
    env.half_way().await;
    for kind in [Normal, Fifo, Delay] {
        let topic = &env.topic_of(kind.as_str_name(), kind).await;
        let producer = env.producer(topic).compress_from(1000).build().await.expect("it starts");
        let body = |n: usize| format!("{n} ").repeat(1 + n % 2 * 1000);
        let message = |n| match kind {
            Fifo => Message::new(topic, body(n)).message_group("account"),
            Delay => Message::new(topic, body(n)).deliver_after(std::time::Duration::from_secs(2)),
            _ => Message::new(topic, body(n)),
        };
        let mut receipts =
            producer.send_batch((0..5).map(message).collect()).await.expect("stored");
        let mut submitted = Vec::new();
        for n in 5..20 {
            submitted.push(producer.submit(message(n)).await.expect("submitted"));
        }
        receipts.extend(futures::future::try_join_all(submitted).await.expect("stored"));
        let all = env.drain(topic, topic, 20).await;
        for (n, receipt) in receipts.iter().enumerate() {
            let found = all.iter().find(|one| one.message_id() == receipt.message_id());
            assert_eq!(found.map(text), Some(body(n)), "{kind:?}");
            assert_eq!(receipt.recall_handle().is_some(), kind == Delay);
            if kind == Fifo {
                assert_eq!(usize::try_from(receipt.offset()), Ok(n), "one queue, in order");
            }
        }
        producer.close().await;
    }
}
