//! Processes without data: startup time and idle memory.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jepsen::Outcome;
use tests::Cluster;
use tests::nameserver::NameServer;

use crate::restart::{ms, ready};
use crate::table::Table;

/// Starts of each kind; the median counts.
const STARTS: usize = 5;
const READY: Duration = Duration::from_millis(100);
const FIRST_ACK: Duration = Duration::from_secs(1);
const LONGEST: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// Three idle brokers and a NameServer fit into a container of 256 MiB, as for an application's tests.
const BROKER_MIB: u64 = 64;
const NAMESERVER_MIB: u64 = 32;

pub(crate) async fn run(table: &mut Table) -> Result<()> {
    let mut alone = Vec::new();
    let mut together = Vec::new();
    for _ in 0..STARTS {
        alone.push(one().await?);
        together.push(three().await?);
    }
    let alone = middle(alone);
    let together = middle(together);
    let met = alone <= READY;
    table.check("a lone broker, from its start to `/ready`", ms(alone), ms(READY), met);
    let label = "a group of 3, from the last start to the first ack";
    table.check(label, ms(together), ms(FIRST_ACK), together <= FIRST_ACK);
    memory(table).await
}

fn middle(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

async fn one() -> Result<Duration> {
    let cluster = Cluster::of(1).lay_out().await;
    let node = &cluster.nodes[0];
    let started = Instant::now();
    node.start();
    ready(node, started).await?;
    let took = started.elapsed();
    cluster.finish().await;
    Ok(took)
}

async fn three() -> Result<Duration> {
    let cluster = Cluster::of(3).set("auto_create_topics", "true").lay_out().await;
    cluster.nameservers.iter().for_each(NameServer::start);
    cluster.groups[0].start();
    let started = Instant::now();
    // As clients do: a route query creates a topic that is created on use.
    while let Err(error) = cluster.nameservers[0].rpc().query_route("first").await {
        ensure!(started.elapsed() < LONGEST, "no route after {LONGEST:?}: {error:?}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
    ensure!(cluster.producer("first").send_one().await == Outcome::Done, "a send is acknowledged");
    let took = started.elapsed();
    cluster.finish().await;
    Ok(took)
}

async fn memory(table: &mut Table) -> Result<()> {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    cluster.producer("orders").send(100, 8).await;
    cluster.replicas_agree().await;
    let mut brokers = 0;
    for node in &cluster.nodes {
        brokers = brokers.max(node.memory()? >> 20);
    }
    let nameserver = cluster.nameservers[0].memory()? >> 20;
    let mib = |mib: u64| format!("{mib} MiB");
    let label = "resident while idle, the largest broker";
    table.check(label, mib(brokers), mib(BROKER_MIB), brokers <= BROKER_MIB);
    let met = nameserver <= NAMESERVER_MIB;
    table.check("the NameServer", mib(nameserver), mib(NAMESERVER_MIB), met);
    cluster.finish().await;
    Ok(())
}
