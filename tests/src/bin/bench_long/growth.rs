//! One replica with ten times the messages: send rate and pauses, memory, restart and queries.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::admin::{QueryMessagesRequest, query_messages_request::By};
use raftmq_client::{ClientConfig, Message, Producer};
use tests::Cluster;
use tests::node::Node;

use crate::Plan;
use crate::bound::{Bound, PAUSE, RESTART};
use crate::load::{self, median_ms};
use crate::restart::ready;
use crate::table::Table;

const FULL: u64 = 100_000_000;
const LEAST: u64 = 100_000;
pub(crate) const TOPIC: &str = "growth";
const BATCH: u64 = 250;
const IN_FLIGHT: usize = 16;
/// Bytes of a message in the log and the state.
pub(crate) const STORED: u64 = 220;
const QUERIES: usize = 101;
const RESTARTS: usize = 3;
const GROWTH: Bound = Bound::Ratio(1.5);
/// A script that looks up a hundred messages in turn still ends within a second.
const QUERY: Bound = Bound::Millis(10.0);

/// Each is better when lower.
const COSTS: [(&str, Bound); 6] = [
    ("send, us per message", GROWTH),
    ("longest pause of sends, ms", PAUSE),
    ("anonymous memory, MiB", GROWTH),
    ("query by id, ms", QUERY),
    ("query by key, ms", QUERY),
    ("restart after SIGKILL, ms", RESTART),
];

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    let large = plan.size.of(FULL, LEAST);
    let small = large / 10;
    let cluster = Cluster::of(1).start().await;
    let label = format!("{large} messages against {small}");
    if load::fits(&cluster, &label, large * STORED, table)? {
        cluster.topic(TOPIC, 8).await;
        let node = &cluster.nodes[0];
        let config = ClientConfig::new(&node.addresses.client.to_string())?;
        let producer = Producer::builder(config).topic(TOPIC).build().await?;
        let first = producer.send(Message::new(TOPIC, "first").key("first")).await?;
        let before = costs(node, &producer, 0, small, first.message_id()).await?;
        let after = costs(node, &producer, large - 2 * small, small, first.message_id()).await?;
        for ((cost, bound), (before, after)) in COSTS.into_iter().zip(before.into_iter().zip(after))
        {
            bound.check(table, format!("{label}: {cost}"), before, after);
        }
    }
    cluster.finish().await;
    Ok(())
}

/// Sends `untimed` and then `timed` messages more, and measures [`COSTS`]. The longest pause is that
/// of all these sends, since a rare one is easily missed. The queries are for the oldest message.
async fn costs(
    node: &Node,
    producer: &Producer,
    untimed: u64,
    timed: u64,
    id: &str,
) -> Result<[f64; 6]> {
    let earlier_pause = send(producer, untimed).await?;
    let began = Instant::now();
    let pause_ms = send(producer, timed).await?.max(earlier_pause).as_secs_f64() * 1e3;
    let send_us = began.elapsed().as_secs_f64() * 1e6 / f64::from(u32::try_from(timed)?);

    let memory = f64::from(u32::try_from(node.anonymous_memory()? >> 20)?);
    let by_id = query(node, By::MessageId(id.to_owned())).await?;
    let by_key = query(node, By::Key("first".to_owned())).await?;
    let mut restarts = Vec::new();
    for _ in 0..RESTARTS {
        node.kill();
        let began = Instant::now();
        node.start();
        ready(node, began).await?;
        restarts.push(began.elapsed());
    }
    Ok([send_us, pause_ms, memory, by_id, by_key, median_ms(restarts)])
}

/// Returns the longest time in which no send completed.
pub(crate) async fn send(producer: &Producer, messages: u64) -> Result<Duration> {
    let batch = || (0..BATCH).map(|_| Message::new(TOPIC, "sixteen bytes...")).collect();
    let sends = stream::iter(0..messages / BATCH).map(|_| producer.send_batch(batch()));
    let mut sends = sends.buffer_unordered(IN_FLIGHT);

    let mut longest = Duration::ZERO;
    let mut last = Instant::now();
    while sends.try_next().await?.is_some() {
        let now = Instant::now();
        longest = longest.max(now - last);
        last = now;
    }
    Ok(longest)
}

async fn query(node: &Node, by: By) -> Result<f64> {
    let request =
        QueryMessagesRequest { topic: TOPIC.to_owned(), by: Some(by), ..Default::default() };
    let mut admin = node.rpc().admin();
    let mut times = Vec::new();
    for _ in 0..QUERIES {
        let began = Instant::now();
        let found = admin.query_messages(request.clone()).await?.into_inner();
        times.push(began.elapsed());
        ensure!(found.messages.len() == 1, "the query found {found:?}");
    }
    Ok(median_ms(times))
}
