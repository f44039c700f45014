//! Changes of queues alter routes, never data, and make no consumer group skip a message.

mod chosen_queues;
mod classic;
mod counts;
mod dedup;
mod guarantees;
mod handover;
mod held_pulls;
mod hidden;
mod removal;
mod repeats;
mod starting;

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_client::{FilterExpression, SimpleConsumer};
use tests::cluster::{DRAIN, ELECTION};
use tests::mqadmin::{self, SOON};
use tests::{Cluster, eventually};

use crate::calls::client_config;
use crate::delivery::admin;

const TOPIC: &str = "orders";
const A: &str = "broker-a";
const B: &str = "broker-b";
const INVISIBLE: Duration = Duration::from_secs(120);

/// Exit code and output.
async fn try_admin(cluster: &Cluster, command: &str) -> (i32, String) {
    mqadmin::run(cluster, &cluster.nameservers[0].address.to_string(), command, SOON).await
}

async fn until_done(cluster: &Cluster, command: &str) {
    eventually(command, ELECTION, async || match try_admin(cluster, command).await {
        (0, _) => Ok(()),
        (_, output) => Err(output),
    })
    .await;
}

/// Broker groups of `replicas` nodes, all with the topic.
async fn start(replicas: u64, groups: &[&str], flags: &str) -> Cluster {
    let count = u8::try_from(groups.len()).expect("few groups");
    let cluster = Cluster::of(replicas).groups(count).start().await;
    let create = format!("updateTopic -t {TOPIC} -b {} {flags}", groups.join(","));
    until_done(&cluster, &create).await;
    cluster
}

/// Messages that the topic holds.
async fn stored(cluster: &Cluster) -> u64 {
    crate::delivery::stored(cluster, TOPIC).await.iter().sum()
}

/// A consumer over gRPC that does not wait for messages.
async fn consumer(cluster: &Cluster, group: &str) -> SimpleConsumer {
    let builder = SimpleConsumer::builder(client_config(cluster), group);
    let builder = builder.subscribe(TOPIC, FilterExpression::all());
    builder.await_duration(Duration::ZERO).build().await.expect("a consumer")
}

/// Receives and acknowledges until it has `count` different bodies.
async fn consume(consumer: &SimpleConsumer, count: usize) -> BTreeSet<String> {
    let mut bodies = BTreeSet::new();
    eventually("the messages are consumed", DRAIN, async || {
        for message in consumer.receive(32, INVISIBLE).await.expect("no receive fails") {
            consumer.ack(&message).await.expect("acknowledged");
            bodies.insert(String::from_utf8_lossy(message.body()).into_owned());
        }
        if bodies.len() >= count { Ok(()) } else { Err(format!("{bodies:?}")) }
    })
    .await;
    bodies
}
