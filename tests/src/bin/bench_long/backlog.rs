//! A large unconsumed backlog, and its drain: neither may slow producers.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftmq_client::{ClientConfig, MessageQueue, PullConsumer};
use tests::Cluster;

use crate::Plan;
use crate::load::{self, STEADY_RUNS, STORED};
use crate::table::Table;

const FULL: u64 = 10_000_000;
const LEAST: u64 = 10_000;
/// Target drain rate, in bytes of bodies per second.
const DRAIN: f64 = 100e6;
/// Bytes of a body.
const BODY: f64 = 1024.0;

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let messages = plan.size.of(FULL, LEAST);
    let cluster = Cluster::of(3).start().await;
    let label = format!("backlog of {messages} messages");
    if load::fits(&cluster, &label, messages * STORED, table)? {
        measure(&cluster, plan, messages, table).await?;
    }
    cluster.finish().await;
    Ok(())
}

async fn measure(cluster: &Cluster, plan: Plan, messages: u64, table: &mut Table) -> Result<()> {
    let duration = plan.duration();
    cluster.topic("backlog", 8).await;
    let term = cluster.leader().await.1.term;
    let empty = load::steady(cluster, &load::paced("backlog", &duration)).await?;
    table.note("2,000 sends a second, empty log", empty.latencies());
    let load::Filled { took, pause_ms } = load::fill(cluster, "backlog", messages * STORED).await?;
    println!("  {messages} messages, {} MiB, in {took:.0?}", (messages * STORED) >> 20);
    table.note("longest pause of sends while the backlog grows", load::ms(pause_ms));

    let full = load::steady(cluster, &load::paced("backlog", &duration)).await?;
    load::beside(table, &format!("the same beside {messages} messages"), full, empty, 2.0);

    let alone = pulled(cluster, "historian", Duration::from_secs(plan.seconds)).await?;
    table.note("the backlog is pulled while nothing is sent", rated(alone));

    // Drain at full speed while sends continue, with whatever capacity the drain leaves.
    let mut runs = Vec::with_capacity(STEADY_RUNS);
    for nth in 0..STEADY_RUNS {
        let sending = load::start(cluster, &load::paced("backlog", &duration)).await?;
        let group = format!("archive-{nth}");
        let rate = pulled(cluster, &group, Duration::from_secs(plan.seconds)).await?;
        runs.push((rate, sending.figure().await?));
    }
    runs.sort_by(|one, other| one.0.total_cmp(&other.0));
    let slowest = runs[0].0;
    let fastest = runs[STEADY_RUNS - 1].0;
    let (rate, beside) = runs[STEADY_RUNS / 2];
    let target = format!("{:.0} MB/s", DRAIN / 1e6);
    table.check("the backlog is pulled while sends go on", rated(rate), target, rate >= DRAIN);
    table.note("slowest and fastest time", format!("{}; {}", rated(slowest), rated(fastest)));
    let pause_ms = load::longest_pause(runs.iter().map(|(_, sends)| *sends));
    table.note("sends meanwhile", load::Figure { pause_ms, ..beside }.latencies());

    let consume =
        ["consume", "--topic", "backlog", "--ack", "together", "--duration", duration.as_str()];
    let draining = load::start(cluster, &consume).await?;
    let beside = load::figure(cluster, &load::paced("backlog", &duration)).await?;
    let rate = draining.figure().await?.per_second * BODY;
    table.note("the backlog is received, each message acknowledged", rated(rate));
    table.note("sends meanwhile", beside.latencies());
    let elections = cluster.leader().await.1.term - term;
    table.check("elections", elections.to_string(), "0", elections == 0);
    let mut resident = Vec::new();
    for node in &cluster.nodes {
        resident.push(format!("{} MiB", node.memory()? >> 20));
    }
    table.note("resident after all that, each node", resident.join(", "));
    Ok(())
}

fn rated(bytes_per_second: f64) -> String {
    let messages = bytes_per_second / BODY;
    format!("{:.0} MB/s, {messages:.0} messages/s", bytes_per_second / 1e6)
}

/// The drain rate in bytes of bodies per second, pulling each queue from its start.
async fn pulled(cluster: &Cluster, group: &str, lasts: Duration) -> Result<f64> {
    let (leader, _) = cluster.leader().await;
    let config = ClientConfig::new(&leader.addresses.client.to_string())?;
    let scout = PullConsumer::builder(config.clone(), group).build().await?;
    let queues = scout.message_queues("backlog").await?;
    scout.close().await;
    let began = Instant::now();
    let readers = queues.iter().map(|queue| read(config.clone(), group, queue, began + lasts));
    let bytes: u64 = try_join_all(readers).await?.iter().sum();
    #[allow(clippy::cast_precision_loss, reason = "a figure")]
    Ok(bytes as f64 / began.elapsed().as_secs_f64())
}

async fn read(
    config: ClientConfig,
    group: &str,
    queue: &MessageQueue,
    until: Instant,
) -> Result<u64> {
    let consumer = PullConsumer::builder(config, group).auto_commit(true).build().await?;
    consumer.assign("backlog", std::slice::from_ref(queue), "*").await?;
    let mut bytes = 0;
    while Instant::now() < until {
        let messages = consumer.poll(Duration::from_secs(1)).await.context("a poll")?;
        ensure!(!messages.is_empty(), "{queue} is at its end: the backlog is too small");
        bytes += messages.iter().map(|message| message.body().len() as u64).sum::<u64>();
    }
    consumer.close().await;
    Ok(bytes)
}
