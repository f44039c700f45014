//! A topic that stores each key once, against one that does not: send rate, memory and restart.

use std::time::Instant;

use anyhow::Result;
use raftmq_client::{ClientConfig, Producer};
use tests::{Cluster, mqadmin};

use crate::Plan;
use crate::bound::{Bound, RESTART};
use crate::growth::{STORED, TOPIC, send};
use crate::load;
use crate::restart::ready;
use crate::table::Table;

const FULL: u64 = 10_000_000;
const LEAST: u64 = 100_000;
const DEDUP: &str = "--dedupKey id --dedupWindow 24h";
/// The loads alternate, and the median of their ratios counts.
const PAIRS: usize = 3;
const LEAST_UNARY_RATE: f64 = 0.8;
/// A message in a batch or a stream costs little more than its key. Below this ratio, the same load
/// would need more than twice the broker groups.
const LEAST_BULK_RATE: f64 = 0.5;
const MEMORY: Bound = Bound::Ratio(1.5);
/// Each with its flags of `mqbench`, and its least ratio. The bodies are small, so that the cost of
/// a key shows.
const LOADS: [(&str, &str, f64); 3] = [
    ("unary sends", "--size 128", LEAST_UNARY_RATE),
    ("streamed sends", "--size 128 --streamed", LEAST_BULK_RATE),
    ("batches of 32", "--size 128 --batch 32 --in-flight 32", LEAST_BULK_RATE),
];

pub(crate) async fn run(plan: Plan, table: &mut Table) -> Result<()> {
    rates(plan, table).await?;
    let keys = plan.size.of(FULL, LEAST);
    let label = format!("{keys} keys in the window, against as many messages without");
    let Some(plain) = footprint(keys, "", &label, table).await? else { return Ok(()) };
    let Some(keyed) = footprint(keys, DEDUP, &label, table).await? else { return Ok(()) };

    let memory = format!("{label}: anonymous memory, MiB");
    MEMORY.check(table, memory, plain.memory_mib, keyed.memory_mib);
    let restart = format!("{label}: restart after SIGKILL, ms");
    RESTART.check(table, restart, plain.restart_ms, keyed.restart_ms);
    Ok(())
}

async fn create(cluster: &Cluster, topic: &str, flags: &str) {
    cluster.topic(topic, 8).await;
    let line = format!("updateTopic -t {topic} {flags}");
    mqadmin::json(cluster, &cluster.nameservers[0].address.to_string(), line.trim()).await;
}

async fn rates(plan: Plan, table: &mut Table) -> Result<()> {
    let cluster = Cluster::of(3).start().await;
    create(&cluster, "plain", "").await;
    create(&cluster, "keyed", DEDUP).await;
    for (label, flags, least) in LOADS {
        let rate = async |topic: &str| {
            let line = format!("produce --topic {topic} --duration {} {flags}", plan.duration());
            load::figure(&cluster, &Vec::from_iter(line.split(' ')))
                .await
                .map(|figure| figure.per_second)
        };
        let mut pairs = Vec::new();
        for _ in 0..PAIRS {
            pairs.push((rate("keyed").await?, rate("plain").await?));
        }
        pairs.sort_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
        let (keyed, plain) = pairs[PAIRS / 2];
        let ratio = keyed / plain;
        let measured = format!("{keyed:.0} messages/s against {plain:.0}: {ratio:.2}x");
        table.check(format!("{label} with keys"), measured, format!("{least}x"), ratio >= least);
    }
    cluster.finish().await;
    Ok(())
}

struct Footprint {
    memory_mib: f64,
    restart_ms: f64,
}

/// Of one replica after so many messages; `None` if they do not fit on the disk.
async fn footprint(
    messages: u64,
    flags: &str,
    label: &str,
    table: &mut Table,
) -> Result<Option<Footprint>> {
    let cluster = Cluster::of(1).start().await;
    let mut footprint = None;
    if load::fits(&cluster, label, messages * STORED * 2, table)? {
        create(&cluster, TOPIC, flags).await;
        let node = &cluster.nodes[0];
        let config = ClientConfig::new(&node.addresses.client.to_string())?;
        send(&Producer::builder(config).topic(TOPIC).build().await?, messages).await?;
        let memory_mib = f64::from(u32::try_from(node.anonymous_memory()? >> 20)?);
        node.kill();
        let began = Instant::now();
        node.start();
        ready(node, began).await?;
        let restart_ms = began.elapsed().as_secs_f64() * 1e3;
        footprint = Some(Footprint { memory_mib, restart_ms });
    }
    cluster.finish().await;
    Ok(footprint)
}
