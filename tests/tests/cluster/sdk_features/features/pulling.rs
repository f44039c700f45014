//! Pulls by offset, and start positions.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use proto::clock;
use raftmq_client::{FileOffsets, MessageView, PullConsumer, SimpleConsumer, StartFrom};

use super::{INVISIBLE, TestEnv, send, text, texts, wait};

const POLL: Duration = Duration::from_secs(1);

async fn poll(consumer: &PullConsumer, count: usize) -> Vec<MessageView> {
    let all = Mutex::new(Vec::new());
    wait("everything is read", async || {
        let got = consumer.poll(POLL).await.map_err(|error| error.to_string())?;
        let mut all = all.lock();
        all.extend(got);
        if all.len() >= count { Ok(()) } else { Err(format!("{} of {count}", all.len())) }
    })
    .await;
    all.into_inner()
}

fn bodies(messages: &[MessageView]) -> BTreeSet<String> {
    messages.iter().map(text).collect()
}

/// Manually assigned queues. Committed offsets belong to the group and survive a failover.
pub(super) async fn assigned_queues_are_reread_after_a_seek(env: &TestEnv<'_>) {
    let topic = &env.topic("assigned").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    for n in 0..6 {
        send(&producer, topic, &n.to_string()).await;
    }
    let builder = PullConsumer::builder(env.config(), env.scoped("assigner"));
    let consumer = builder.auto_commit(false).build().await.expect("it starts");
    let queues = consumer.message_queues(topic).await.expect("a route");
    consumer.assign(topic, &queues, "*").await.expect("they exist");
    let first = poll(&consumer, 6).await;
    wait("committed", async || consumer.commit().await).await;
    env.half_way().await;
    for queue in &queues {
        let read = first.iter().filter(|message| message.queue() == queue).count();
        let committed = wait("looked up", async || consumer.committed(queue).await).await;
        assert_eq!(committed.unwrap_or(0), i64::try_from(read).expect("in range"), "{queue}");
        consumer.seek(queue, 0).expect("it is assigned");
    }
    assert_eq!(bodies(&poll(&consumer, 6).await), bodies(&first));
    consumer.close().await;
    producer.close().await;
}

/// A new client resumes after the failover from the offsets that its predecessor saved.
pub(super) async fn broadcast_resumes_from_its_offset_file(env: &TestEnv<'_>) {
    let topic = &env.topic("broadcast").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    let file = env.cluster().scratch.path().join(env.scoped("offsets"));
    let start = async || {
        let store = FileOffsets::open(&file).expect("a file of offsets");
        let builder = PullConsumer::builder(env.config(), env.scoped("screens"));
        let builder = builder.subscribe(topic, "*").broadcast(store);
        builder.build().await.expect("it starts")
    };
    let reader = start().await;
    send(&producer, topic, "before").await;
    assert_eq!(bodies(&poll(&reader, 1).await), texts(&["before"]));
    reader.commit().await.expect("a file can be written");
    reader.close().await;
    env.half_way().await;
    send(&producer, topic, "after").await;
    let reader = start().await;
    assert_eq!(bodies(&poll(&reader, 1).await), texts(&["after"]));
    reader.close().await;
    producer.close().await;
}

/// The group skips messages that were sent before its start time.
pub(super) async fn group_starts_at_a_timestamp(env: &TestEnv<'_>) {
    const APART: Duration = Duration::from_millis(50);
    let topic = &env.topic("times").await;
    let producer = env.producer(topic).build().await.expect("it starts");
    for n in 0..4 {
        send(&producer, topic, &format!("early {n}")).await;
    }
    tokio::time::sleep(APART).await;
    let time = UNIX_EPOCH + Duration::from_millis(clock::wall_now().0);
    tokio::time::sleep(APART).await;
    for n in 0..2 {
        send(&producer, topic, &format!("late {n}")).await;
    }
    env.half_way().await;
    let consumer = wait("it starts", async || {
        let builder = SimpleConsumer::builder(env.config(), env.scoped("latecomer"));
        let builder = builder.subscribe(topic, "*").await_duration(POLL);
        builder.start_from(StartFrom::Time(time)).build().await
    })
    .await;
    let all = Mutex::new(BTreeSet::new());
    wait("the later messages are received", async || {
        let got = consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())?;
        let mut all = all.lock();
        all.extend(got.iter().map(text));
        if got.is_empty() && all.len() >= 2 { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
    assert_eq!(all.into_inner(), texts(&["late 0", "late 1"]));
    consumer.close().await;
    producer.close().await;
}
