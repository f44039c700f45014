//! Reading queues by offset, and where reading begins.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

use proto::clock;
use raftmq_client::{FileOffsets, MessageView, PullConsumer, SimpleConsumer, StartFrom};

use super::{INVISIBLE, Stage, send, text, texts, wait};

const POLL: Duration = Duration::from_secs(1);

/// Polls until so many came.
async fn poll(consumer: &PullConsumer, count: usize) -> Vec<MessageView> {
    let all = Mutex::new(Vec::new());
    wait("everything is read", async || {
        let got = consumer.poll(POLL).await.map_err(|error| error.to_string())?;
        let mut all = all.lock().expect("no holder panics");
        all.extend(got);
        if all.len() >= count { Ok(()) } else { Err(format!("{} of {count}", all.len())) }
    })
    .await;
    all.into_inner().expect("no holder panics")
}

fn bodies(messages: &[MessageView]) -> BTreeSet<String> {
    messages.iter().map(text).collect()
}

/// Queues of one's own choice; commits and offsets are those of the group, whoever leads.
pub(super) async fn queues_are_read_again_from_any_place(stage: &Stage<'_>) {
    let topic = &stage.topic("assigned").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    for n in 0..6 {
        send(&producer, topic, &n.to_string()).await;
    }
    let builder = PullConsumer::builder(stage.config(), stage.own("assigner"));
    let consumer = builder.auto_commit(false).build().await.expect("it starts");
    let queues = consumer.message_queues(topic).await.expect("a route");
    consumer.assign(topic, &queues, "*").await.expect("they exist");
    let first = poll(&consumer, 6).await;
    wait("committed", async || consumer.commit().await).await;
    stage.half_way().await;
    for queue in &queues {
        let read = first.iter().filter(|message| message.queue() == queue).count();
        let committed = wait("looked up", async || consumer.committed(queue).await).await;
        assert_eq!(committed.unwrap_or(0), i64::try_from(read).expect("few"), "{queue}");
        consumer.seek(queue, 0).expect("it is assigned");
    }
    assert_eq!(bodies(&poll(&consumer, 6).await), bodies(&first));
    consumer.close().await;
    producer.close().await;
}

/// A client of its own after the leader's death knows from its file what the one before had read.
pub(super) async fn a_broadcast_goes_on_where_its_file_says(stage: &Stage<'_>) {
    let topic = &stage.topic("broadcast").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    let file = stage.cluster().scratch.path().join(stage.own("offsets"));
    let start = async || {
        let store = FileOffsets::open(&file).expect("a file of offsets");
        let builder = PullConsumer::builder(stage.config(), stage.own("screens"));
        let builder = builder.subscribe(topic, "*").broadcast(store);
        builder.build().await.expect("it starts")
    };
    let reader = start().await;
    send(&producer, topic, "before").await;
    assert_eq!(bodies(&poll(&reader, 1).await), texts(&["before"]));
    reader.commit().await.expect("a file can be written");
    reader.close().await;
    stage.half_way().await;
    send(&producer, topic, "after").await;
    let reader = start().await;
    assert_eq!(bodies(&poll(&reader, 1).await), texts(&["after"]));
    reader.close().await;
    producer.close().await;
}

/// What was sent earlier is not for this group.
pub(super) async fn a_group_begins_at_a_time(stage: &Stage<'_>) {
    const APART: Duration = Duration::from_millis(50);
    let topic = &stage.topic("times").await;
    let producer = stage.producer(topic).build().await.expect("it starts");
    for n in 0..4 {
        send(&producer, topic, &format!("early {n}")).await;
    }
    tokio::time::sleep(APART).await;
    let time = UNIX_EPOCH + Duration::from_millis(clock::wall_now().0);
    tokio::time::sleep(APART).await;
    for n in 0..2 {
        send(&producer, topic, &format!("late {n}")).await;
    }
    stage.half_way().await;
    let consumer = wait("it starts", async || {
        let builder = SimpleConsumer::builder(stage.config(), stage.own("latecomer"));
        let builder = builder.subscribe(topic, "*").await_duration(POLL);
        builder.start_from(StartFrom::Time(time)).build().await
    })
    .await;
    let all = Mutex::new(BTreeSet::new());
    wait("all that is late", async || {
        let got = consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())?;
        let mut all = all.lock().expect("no holder panics");
        all.extend(got.iter().map(text));
        if got.is_empty() && all.len() >= 2 { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
    assert_eq!(all.into_inner().expect("no holder panics"), texts(&["late 0", "late 1"]));
    consumer.close().await;
    producer.close().await;
}
