//! Very many queues in one group.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, future::try_join_all, stream};
use proto::{admin, v2};
use raftmq_client::{ClientConfig, Message, Producer, SimpleConsumer};
use tests::Cluster;

use crate::Plan;
use crate::load;
use crate::restart::{ms, ready};
use crate::table::Table;

const FULL: u64 = 1_000_000;
const LEAST: u64 = 2000;
const QUEUES_PER_TOPIC: u64 = 1000;
/// Topics that are created or used at a time.
const AT_ONCE: usize = 4;
const CREATED: Duration = Duration::from_secs(60);
const RESIDENT_MIB: u64 = 1024;

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let queues = plan.size.of(FULL, LEAST);
    let cluster = Cluster::of(3).start().await;
    let duration = plan.duration();
    let latency = ["produce", "--latency", "--topic", "few", "--duration", &duration];
    cluster.topic("few", 8).await;
    let few = load::figure(&cluster, &latency).await?;

    // The limit of a group counts the first topic too.
    let topics = queues / QUEUES_PER_TOPIC - 1;
    let took = create(&cluster, topics).await?;
    let label = format!("{} queues created", topics * QUEUES_PER_TOPIC);
    let measured = format!("{:.1} s", took.as_secs_f64());
    table.check(label, measured, ms(CREATED), took <= CREATED);
    let began = Instant::now();
    let config = ClientConfig::new(&cluster.nameservers[0].address.to_string())?;
    let uses = stream::iter(0..topics).map(|number| use_every_queue(config.clone(), number));
    uses.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    let label = "a message sent to each, received and acknowledged, by the NameServer's routes";
    table.note(label, format!("{:.0} s", began.elapsed().as_secs_f64()));
    cluster.replicas_agree().await;
    let mut resident = Vec::new();
    for node in &cluster.nodes {
        resident.push(node.anonymous_memory()? >> 20);
    }
    let most = resident.iter().max().copied().unwrap_or(0);
    let target = format!("{RESIDENT_MIB} MiB");
    let label = "anonymous memory with them, the largest node";
    table.check(label, format!("{most} MiB"), target, most <= RESIDENT_MIB);
    let many = load::figure(&cluster, &latency).await?;
    let ratio = many.p50_ms / few.p50_ms;
    let now = load::ms(many.p50_ms);
    let before = load::ms(few.p50_ms);
    let measured = format!("p50 {now}, {before} with 8 queues: {ratio:.1}x");
    table.check("one send at a time", measured, "p50 at most 2x", ratio <= 2.0);
    let follower = cluster.followers().await.remove(0);
    follower.kill();
    let started = Instant::now();
    follower.start();
    ready(&follower, started).await?;
    table.note("one node after SIGKILL, to `/ready`", ms(started.elapsed()));
    cluster.finish().await;
    Ok(())
}

async fn use_every_queue(config: ClientConfig, number: u64) -> Result<()> {
    let topic = format!("many-{number}");
    let producer = Producer::builder(config.clone()).topic(&*topic).build().await?;
    // Sends take the queues in turn.
    let sends = (0..QUEUES_PER_TOPIC).map(|_| producer.send(Message::new(&*topic, "one")));
    let mut left = try_join_all(sends).await?.len();
    producer.close().await;
    let consumer = SimpleConsumer::builder(config, "many").subscribe(&*topic, "*").max_batch(left);
    let consumer = consumer.build().await?;
    while left > 0 {
        let messages = consumer.receive(left, Duration::from_secs(60)).await?;
        ensure!(!messages.is_empty(), "{left} messages of {topic} are missing");
        ensure!(
            messages.iter().all(|message| message.offset() == 0),
            "a queue of {topic} was left out"
        );
        consumer.ack_all(&messages).await.into_iter().try_for_each(|acked| acked)?;
        left -= messages.len();
    }
    consumer.close().await;
    Ok(())
}

async fn create(cluster: &Cluster, topics: u64) -> Result<Duration> {
    let (leader, _) = cluster.leader().await;
    let started = Instant::now();
    let mut made = stream::iter(0..topics)
        .map(|number| {
            let config = admin::TopicConfig {
                topic: format!("many-{number}"),
                queues: u32::try_from(QUEUES_PER_TOPIC).expect("it is small"),
                permission: v2::Permission::ReadWrite.into(),
                accepts: vec![v2::MessageType::Normal.into()],
            };
            let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
            let mut admin = leader.rpc().admin();
            async move { admin.put_topic(request).await }
        })
        .buffer_unordered(AT_ONCE);
    while let Some(response) = made.next().await {
        let error = response?.into_inner().error;
        ensure!(error.is_none(), "{error:?}");
    }
    Ok(started.elapsed())
}
