//! The features of push and simple consumers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use raftmq_client::{
    ConsumeResult, FilterExpression, Idempotent, MemoryDedupStore, Message, MessageView,
    SimpleConsumer,
};
use tests::cluster::DRAIN;
use tests::throughout;

use super::{INVISIBLE, Received, TestEnv, send, text, texts, wait};

/// How long to watch for an event that must not occur.
const OBSERVATION: Duration = Duration::from_secs(2);

async fn simple(env: &TestEnv<'_>, topic: &str, filter: FilterExpression) -> SimpleConsumer {
    let consumer = SimpleConsumer::builder(env.config(), topic).subscribe(topic, filter);
    let consumer = consumer.await_duration(Duration::from_secs(1));
    consumer.build().await.expect("it starts")
}

async fn receive(consumer: &SimpleConsumer, count: usize) -> Vec<MessageView> {
    let all = Mutex::new(Vec::new());
    wait("everything is received", async || {
        let got = consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())?;
        let mut all = all.lock();
        all.extend(got);
        if all.len() >= count { Ok(()) } else { Err(format!("{} of {count}", all.len())) }
    })
    .await;
    all.into_inner()
}

/// The new leader accepts acks and invisible duration changes for its predecessor's deliveries.
pub(super) async fn receipt_handles_survive_a_failover(env: &TestEnv<'_>) {
    let topic = &env.topic("acks").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    for n in 0..8 {
        send(&producer, topic, &n.to_string()).await;
    }
    let consumer = simple(env, topic, FilterExpression::all()).await;
    let mut messages = receive(&consumer, 8).await;
    env.half_way().await;
    let again = messages.pop().expect("eight");
    wait("all are acknowledged", async || {
        consumer.ack_all(&messages).await.into_iter().collect::<Result<(), _>>()
    })
    .await;
    wait("one is released", async || {
        let mut again = again.clone();
        consumer.change_invisible_duration(&mut again, Duration::ZERO).await
    })
    .await;
    let last = receive(&consumer, 1).await;
    assert_eq!(last.iter().map(text).collect::<Vec<_>>(), [text(&again)]);
    assert_eq!(last[0].delivery_attempt(), 2);
    wait("it is acknowledged", async || consumer.ack(&last[0]).await).await;
    consumer.close().await;
    producer.close().await;
}

pub(super) async fn messages_arrive_as_a_stream(env: &TestEnv<'_>) {
    let topic = &env.topic("stream").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let consumer = simple(env, topic, FilterExpression::all()).await;
    let mut stream = consumer.messages(INVISIBLE);
    let mut next = async || loop {
        let item = tokio::time::timeout(DRAIN, stream.next()).await.expect("in time");
        // Without a leader the stream yields an error, and retries on the next item.
        if let Ok(message) = item.expect("it never ends") {
            wait("it is acknowledged", async || consumer.ack(&message).await).await;
            return text(&message);
        }
    };
    send(&producer, topic, "before").await;
    assert_eq!(next().await, "before");
    env.half_way().await;
    send(&producer, topic, "after").await;
    assert_eq!(next().await, "after");
    consumer.close().await;
    producer.close().await;
}

/// Adds one topic, and removes another.
pub(super) async fn subscriptions_change(env: &TestEnv<'_>) {
    let first = &env.topic("first").await;
    let second = &env.topic("second").await;
    let producer = env.producer(first).topic(second).build().await.expect("it starts");
    let got = Received::default();
    let consumer = got.listen(env.push(first)).await;
    send(&producer, first, "first").await;
    got.has(1).await;
    env.half_way().await;
    wait("another topic", async || consumer.subscribe(second, "*").await).await;
    send(&producer, second, "second").await;
    got.has(2).await;
    consumer.unsubscribe(first);
    // A poll in flight may still return messages.
    tokio::time::sleep(OBSERVATION).await;
    send(&producer, first, "nobody listens").await;
    throughout("it is not subscribed any more", OBSERVATION, async || {
        let texts = got.texts();
        if texts == super::texts(&["first", "second"]) { Ok(()) } else { Err(format!("{texts:?}")) }
    })
    .await;
    assert!(consumer.close().await);
    producer.close().await;
}

pub(super) async fn a_paused_consumer_gets_nothing(env: &TestEnv<'_>) {
    let topic = &env.topic("pause").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let got = Received::default();
    let consumer = got.listen(env.push(topic)).await;
    send(&producer, topic, "before").await;
    got.has(1).await;
    consumer.pause();
    tokio::time::sleep(OBSERVATION).await;
    send(&producer, topic, "meanwhile").await;
    env.half_way().await;
    throughout("it is paused", OBSERVATION, async || match got.messages().len() {
        1 => Ok(()),
        _ => Err(format!("{:?}", got.texts())),
    })
    .await;
    consumer.resume();
    got.has(2).await;
    assert!(consumer.close().await);
    producer.close().await;
}

/// A message whose listener fails is not redelivered.
pub(super) async fn at_most_once_never_redelivers(env: &TestEnv<'_>) {
    let topic = &env.topic("at-most-once").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let calls: Arc<Mutex<Vec<String>>> = Arc::default();
    let call = Arc::clone(&calls);
    let consumer = env.push(topic).at_most_once(true).listen(move |message| {
        call.lock().push(text(&message));
        async { ConsumeResult::Failure }
    });
    let consumer = consumer.await.expect("it starts");
    let called = async |count: usize| {
        wait("the listener is called", async || {
            let calls = calls.lock().clone();
            if calls.len() >= count { Ok(()) } else { Err(calls) }
        })
        .await;
    };
    send(&producer, topic, "before").await;
    called(1).await;
    env.half_way().await;
    send(&producer, topic, "after").await;
    called(2).await;
    throughout("failed messages are not redelivered", OBSERVATION, async || {
        let calls = calls.lock().clone();
        if calls == ["before", "after"] { Ok(()) } else { Err(format!("{calls:?}")) }
    })
    .await;
    assert!(consumer.close().await);
    producer.close().await;
}

/// Two messages for one payment, before and after the leader kill, are processed once.
pub(super) async fn idempotent_consumer_processes_a_key_once(env: &TestEnv<'_>) {
    let topic = &env.topic("payments").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let once = Idempotent::new(MemoryDedupStore::new(1000, Duration::from_secs(60)));
    let once = Arc::new(once.by(|message| message.property("payment").map(str::to_owned)));
    let made = Arc::new(AtomicUsize::new(0));
    let seen = Received::default();
    let make = Arc::clone(&made);
    let see = seen.clone();
    let consumer = env.push(topic).listen(move |message| {
        let once = Arc::clone(&once);
        let make = Arc::clone(&make);
        let see = see.clone();
        async move {
            see.add(message.clone());
            let work = |_| async move {
                make.fetch_add(1, Ordering::Relaxed);
                ConsumeResult::Success
            };
            once.consume(message, work).await
        }
    });
    let consumer = consumer.await.expect("it starts");
    let pay = async |text: &str| {
        let message = Message::new(topic, text.to_owned()).property("payment", "4711");
        producer.send(message).await.expect("stored");
    };
    pay("before").await;
    seen.has(1).await;
    env.half_way().await;
    pay("after").await;
    seen.has(2).await;
    assert!(consumer.close().await);
    assert_eq!(made.load(Ordering::Relaxed), 1);
    producer.close().await;
}

pub(super) async fn tag_and_sql_filters_apply(env: &TestEnv<'_>) {
    let topic = &env.topic("filters").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    for group in ["by-tag", "by-sql"] {
        env.group(&env.scoped(group)).await;
    }
    let consumer = |group: &str, filter: FilterExpression| {
        let group = env.scoped(group);
        let consumer = SimpleConsumer::builder(env.config(), group).subscribe(topic, filter);
        consumer.await_duration(Duration::from_secs(1)).build()
    };
    let tags = consumer("by-tag", "fruit || nuts".into()).await.expect("it starts");
    let sql = FilterExpression::sql("price > 10 AND TAGS IS NOT NULL");
    let sql = consumer("by-sql", sql).await.expect("it starts");
    let send = async |when: &str| {
        for (tag, price) in [("fruit", 5), ("nuts", 20), ("tools", 30)] {
            let message = Message::new(topic, format!("{when} {tag}")).tag(tag);
            let message = message.property("price", price.to_string());
            producer.send(message).await.expect("stored");
        }
    };
    send("before").await;
    env.half_way().await;
    send("after").await;
    for (consumer, expected) in [
        (tags, texts(&["before fruit", "before nuts", "after fruit", "after nuts"])),
        (sql, texts(&["before nuts", "before tools", "after nuts", "after tools"])),
    ] {
        let got = receive(&consumer, 4).await;
        assert_eq!(got.iter().map(text).collect::<BTreeSet<_>>(), expected);
        wait("all are acknowledged", async || {
            consumer.ack_all(&got).await.into_iter().collect::<Result<(), _>>()
        })
        .await;
        consumer.close().await;
    }
    producer.close().await;
}
