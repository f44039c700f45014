//! A million lite topics in one broker group.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use raftmq_client::{ClientConfig, LiteOffset, Message, Producer, SimpleConsumer};
use tests::Cluster;

use crate::Plan;
use crate::load;
use crate::restart::{ms, ready};
use crate::table::Table;

const FULL: u64 = 1_000_000;
const LEAST: u64 = 4000;
const FEW: u64 = 10;
/// Subscriptions of the consumer among the many: its default quota.
const SUBSCRIBED: u64 = 2000;
const IN_FLIGHT: usize = 256;
const SAMPLES: u64 = 1001;
const MEMORY_MIB: u64 = 1024;
const TOPIC: &str = "sessions";

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let count = plan.size.of(FULL, LEAST);
    let cluster = Cluster::of(3).start().await;
    let address = cluster.nameservers[0].address.to_string();
    for command in [
        format!("updateTopic -t {TOPIC} -a +message.type=LITE"),
        format!("updateSubGroup -g gateway --attributes +lite.bind.topic={TOPIC}"),
    ] {
        tests::mqadmin::json(&cluster, &address, &command).await;
    }
    let config = ClientConfig::new(&address)?;
    let producer = Producer::builder(config.clone()).topic(TOPIC).build().await?;
    let consumer = SimpleConsumer::builder(config, "gateway").bind_topic(TOPIC).build().await?;
    subscribe(&consumer, 0..FEW, 1).await?;
    let few = latency(&producer, &consumer, |nth| nth % FEW).await?;

    let began = Instant::now();
    let sends = stream::iter(FEW..count).map(|number| producer.send(message(number)));
    sends.buffer_unordered(IN_FLIGHT).try_for_each(async |_| Ok(())).await?;
    table.note(
        format!("{count} lite topics created by a send each"),
        format!("{:.0} s", began.elapsed().as_secs_f64()),
    );
    let step = count / SUBSCRIBED;
    subscribe(&consumer, FEW..SUBSCRIBED, step).await?;
    cluster.replicas_agree().await;
    let many = latency(&producer, &consumer, |nth| (FEW + nth) * step).await?;
    let measured =
        format!("p50 {}, {} with ten: {:.1}x", load::ms(many), load::ms(few), many / few);
    table.check(
        "send to receive, with 2,000 subscriptions",
        measured,
        "p50 at most 2x",
        many <= 2.0 * few,
    );

    let memory: Result<Vec<_>> = cluster.nodes.iter().map(|node| node.anonymous_memory()).collect();
    let most = memory?.into_iter().max().unwrap_or(0) >> 20;
    let label = "anonymous memory with them, the largest node";
    table.check(label, format!("{most} MiB"), format!("{MEMORY_MIB} MiB"), most <= MEMORY_MIB);
    let follower = cluster.followers().await.remove(0);
    follower.kill();
    let started = Instant::now();
    follower.start();
    ready(&follower, started).await?;
    table.note("one node after SIGKILL, to `/ready`", ms(started.elapsed()));
    cluster.finish().await;
    Ok(())
}

fn name(number: u64) -> String {
    format!("session-{number:016}")
}

fn message(number: u64) -> Message {
    Message::new(TOPIC, "sixteen bytes...").lite_topic(name(number))
}

async fn subscribe(consumer: &SimpleConsumer, numbers: Range<u64>, step: u64) -> Result<()> {
    let lite = consumer.lite().context("the consumer is not bound")?;
    for number in numbers {
        lite.subscribe(&name(number * step), LiteOffset::End).await?;
    }
    Ok(())
}

/// The median time in ms from a send to its receipt, one message at a time.
async fn latency(
    producer: &Producer,
    consumer: &SimpleConsumer,
    number: impl Fn(u64) -> u64,
) -> Result<f64> {
    let mut times = Vec::new();
    for nth in 0..SAMPLES {
        let began = Instant::now();
        let receive = consumer.receive(1, Duration::from_secs(60));
        let (received, _) = tokio::try_join!(receive, producer.send(message(number(nth))))?;
        times.push(began.elapsed());
        ensure!(received.len() == 1, "the message of lite topic {} is missing", number(nth));
        consumer.ack(&received[0]).await?;
    }
    times.sort_unstable();
    Ok(times[times.len() / 2].as_secs_f64() * 1e3)
}
