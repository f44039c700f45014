//! The features of push and simple consumers.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use raftmq_client::{
    ConsumeResult, FilterExpression, Idempotent, MemoryDedupStore, Message, MessageView,
    SimpleConsumer,
};
use tests::cluster::DRAIN;
use tests::throughout;

use super::{Got, INVISIBLE, Stage, send, text, texts, wait};

/// What must not happen gets this long to happen.
const WATCHED: Duration = Duration::from_secs(2);

async fn simple(stage: &Stage<'_>, topic: &str, filter: FilterExpression) -> SimpleConsumer {
    let consumer = SimpleConsumer::builder(stage.config(), topic).subscribe(topic, filter);
    let consumer = consumer.await_duration(Duration::from_secs(1));
    consumer.build().await.expect("it starts")
}

/// Receives until so many came.
async fn receive(consumer: &SimpleConsumer, count: usize) -> Vec<MessageView> {
    let all = Mutex::new(Vec::new());
    wait("everything is received", async || {
        let got = consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())?;
        let mut all = all.lock().expect("no holder panics");
        all.extend(got);
        if all.len() >= count { Ok(()) } else { Err(format!("{} of {count}", all.len())) }
    })
    .await;
    all.into_inner().expect("no holder panics")
}

/// The next leader takes acknowledgements for what the one before handed out, and knows when a
/// message is to come again.
pub(super) async fn what_was_received_is_acknowledged_later(stage: &Stage<'_>) {
    let topic = &stage.topic("acks").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    for n in 0..8 {
        send(&producer, topic, &n.to_string()).await;
    }
    let consumer = simple(stage, topic, FilterExpression::all()).await;
    let mut messages = receive(&consumer, 8).await;
    stage.half_way().await;
    let again = messages.pop().expect("eight");
    wait("all are acknowledged", async || {
        consumer.ack_all(&messages).await.into_iter().collect::<Result<(), _>>()
    })
    .await;
    wait("one is given back", async || {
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

pub(super) async fn messages_come_as_a_stream(stage: &Stage<'_>) {
    let topic = &stage.topic("stream").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    let consumer = simple(stage, topic, FilterExpression::all()).await;
    let mut stream = consumer.messages(INVISIBLE);
    let mut next = async || loop {
        let item = tokio::time::timeout(DRAIN, stream.next()).await.expect("in time");
        // While nobody leads, an item is an error and the next one another try.
        if let Ok(message) = item.expect("it never ends") {
            wait("it is acknowledged", async || consumer.ack(&message).await).await;
            return text(&message);
        }
    };
    send(&producer, topic, "before").await;
    assert_eq!(next().await, "before");
    stage.half_way().await;
    send(&producer, topic, "after").await;
    assert_eq!(next().await, "after");
    consumer.close().await;
    producer.close().await;
}

/// A topic more, and one less.
pub(super) async fn subscriptions_change(stage: &Stage<'_>) {
    let (first, second) = (&stage.topic("first").await, &stage.topic("second").await);
    let producer = stage.producer(first).topic(second).build().await.expect("it starts");
    let got = Got::default();
    let consumer = got.listen(stage.push(first)).await;
    send(&producer, first, "first").await;
    got.has(1).await;
    stage.half_way().await;
    wait("another topic", async || consumer.subscribe(second, "*").await).await;
    send(&producer, second, "second").await;
    got.has(2).await;
    consumer.unsubscribe(first);
    // A poll that is under way may still bring something.
    tokio::time::sleep(WATCHED).await;
    send(&producer, first, "nobody listens").await;
    throughout("it is not subscribed any more", WATCHED, async || {
        let texts = got.texts();
        if texts == super::texts(&["first", "second"]) { Ok(()) } else { Err(format!("{texts:?}")) }
    })
    .await;
    assert!(consumer.close().await);
    producer.close().await;
}

pub(super) async fn a_paused_consumer_gets_nothing(stage: &Stage<'_>) {
    let topic = &stage.topic("pause").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    let got = Got::default();
    let consumer = got.listen(stage.push(topic)).await;
    send(&producer, topic, "before").await;
    got.has(1).await;
    consumer.pause();
    tokio::time::sleep(WATCHED).await;
    send(&producer, topic, "meanwhile").await;
    stage.half_way().await;
    throughout("it is paused", WATCHED, async || match got.messages().len() {
        1 => Ok(()),
        _ => Err(format!("{:?}", got.texts())),
    })
    .await;
    consumer.resume();
    got.has(2).await;
    assert!(consumer.close().await);
    producer.close().await;
}

/// The listener fails, and is not called again.
pub(super) async fn at_most_once_is_once(stage: &Stage<'_>) {
    let topic = &stage.topic("at-most-once").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    let calls: Arc<Mutex<Vec<String>>> = Arc::default();
    let call = Arc::clone(&calls);
    let consumer = stage.push(topic).at_most_once(true).listen(move |message| {
        call.lock().expect("no holder panics").push(text(&message));
        async { ConsumeResult::Failure }
    });
    let consumer = consumer.await.expect("it starts");
    let called = async |count: usize| {
        wait("the listener is called", async || {
            let calls = calls.lock().expect("no holder panics").clone();
            if calls.len() >= count { Ok(()) } else { Err(calls) }
        })
        .await;
    };
    send(&producer, topic, "before").await;
    called(1).await;
    stage.half_way().await;
    send(&producer, topic, "after").await;
    called(2).await;
    throughout("a failure is the end", WATCHED, async || {
        let calls = calls.lock().expect("no holder panics").clone();
        if calls == ["before", "after"] { Ok(()) } else { Err(format!("{calls:?}")) }
    })
    .await;
    assert!(consumer.close().await);
    producer.close().await;
}

/// Two messages about one payment, one before and one after the leader's death: it is made once.
pub(super) async fn a_payment_is_made_once(stage: &Stage<'_>) {
    let topic = &stage.topic("payments").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    let once = Idempotent::new(MemoryDedupStore::new(1000, Duration::from_secs(60)));
    let once = Arc::new(once.by(|message| message.property("payment").map(str::to_owned)));
    let (made, seen) = (Arc::new(AtomicUsize::new(0)), Got::default());
    let (make, see) = (Arc::clone(&made), seen.clone());
    let consumer = stage.push(topic).listen(move |message| {
        let (once, make, see) = (Arc::clone(&once), Arc::clone(&make), see.clone());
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
    stage.half_way().await;
    pay("after").await;
    seen.has(2).await;
    assert!(consumer.close().await);
    assert_eq!(made.load(Ordering::Relaxed), 1);
    producer.close().await;
}

/// By tag and by SQL, evaluated by whoever leads.
pub(super) async fn filters_hold(stage: &Stage<'_>) {
    let topic = &stage.topic("filters").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    for group in ["by-tag", "by-sql"] {
        stage.group(&stage.own(group)).await;
    }
    let consumer = |group: &str, filter: FilterExpression| {
        let group = stage.own(group);
        let consumer = SimpleConsumer::builder(stage.config(), group).subscribe(topic, filter);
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
    stage.half_way().await;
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
