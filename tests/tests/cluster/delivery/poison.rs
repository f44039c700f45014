//! A message that crashes its consumer takes no others with it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::v2;
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::rpc::{Rpc, Telemetry, duration};
use tests::{Cluster, eventually};

use super::{admin, entry, group, push_request, push_settings, send, stored};
use crate::remoting::messages::records;
use crate::remoting::{open_served, pop};

const TOPIC: &str = "orders";
const MESSAGES: u64 = 21;
const INVISIBLE: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Simple,
    Push,
    Pop,
}

enum Link {
    Grpc(Box<Rpc>, Option<Box<Telemetry>>),
    Classic(Box<Connection>),
}

/// One life of a consumer's process.
struct Process<'a> {
    kind: Kind,
    group: &'a str,
    link: Link,
}

enum Receipt {
    Entry(v2::AckMessageEntry),
    Checkpoint(String),
}

impl<'a> Process<'a> {
    async fn start(cluster: &Cluster, kind: Kind, group: &'a str) -> Self {
        let address = cluster.nodes[0].addresses.client;
        let rpc = Box::new(Rpc::new(address));
        let link = match kind {
            Kind::Simple => Link::Grpc(rpc, None),
            Kind::Push => {
                let stream = rpc.telemetry(push_settings(group, TOPIC)).await.expect("settings").1;
                Link::Grpc(rpc, Some(Box::new(stream)))
            }
            Kind::Pop => Link::Classic(Box::new(open_served(address).await)),
        };
        Self { kind, group, link }
    }

    /// The offsets of one response, with their receipts.
    async fn receive(&mut self) -> Vec<(u64, Receipt)> {
        match &mut self.link {
            Link::Grpc(rpc, _) => {
                let mut request = push_request(self.group, TOPIC);
                if self.kind == Kind::Simple {
                    request.auto_renew = false;
                    request.invisible_duration = Some(duration(INVISIBLE));
                }
                let messages = rpc.receive(request, POLL).await.expect("a receive");
                messages
                    .iter()
                    .map(|message| (offset(message), Receipt::Entry(entry(message))))
                    .collect()
            }
            Link::Classic(connection) => {
                let request = pop::pop()
                    .with("consumerGroup", self.group)
                    .with("invisibleTime", INVISIBLE.as_millis())
                    .with("pollTime", POLL.as_millis())
                    .with("initMode", 0);
                let popped =
                    records(connection.call(request).await.body).into_iter().map(|record| {
                        let checkpoint = record.properties["POP_CK"].clone();
                        let offset = checkpoint.rsplit(' ').next().expect("an offset");
                        (offset.parse().expect("a number"), Receipt::Checkpoint(checkpoint))
                    });
                popped.collect()
            }
        }
    }

    /// Push and POP consumers receive ahead of their handlers.
    async fn fill_cache(&mut self) -> Vec<(u64, Receipt)> {
        let mut cache = self.receive().await;
        if self.kind != Kind::Simple && !cache.is_empty() {
            cache.extend(self.receive().await);
        }
        cache
    }

    async fn ack(&mut self, offset: u64, receipt: Receipt) {
        match (&mut self.link, receipt) {
            (Link::Grpc(rpc, _), Receipt::Entry(entry)) => {
                rpc.ack(self.group, TOPIC, vec![entry]).await.expect("an acknowledgement");
            }
            (Link::Classic(connection), Receipt::Checkpoint(checkpoint)) => {
                let ack = pop::ack(&checkpoint).with("consumerGroup", self.group);
                connection.call(ack.with("offset", offset)).await;
            }
            _ => unreachable!("a receipt of the other protocol"),
        }
    }

    /// A termination stands for a push consumer's death, which takes half a minute to notice.
    async fn die(self) {
        if let Link::Grpc(rpc, Some(_stream)) = &self.link {
            rpc.notify_client_termination(Some(self.group)).await.expect("a response");
        }
    }
}

fn offset(message: &v2::Message) -> u64 {
    let system = message.system_properties.as_ref().expect("system properties");
    system.queue_offset().try_into().expect("an offset")
}

/// A topic of one queue, in which each message has a message group of its own.
async fn start(messages: u64) -> Cluster {
    let cluster = Cluster::of(1).set("limits.invisible_min", "1s").start().await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -w 1 -a +message.type=MIXED")).await;

    let producer = cluster.producer(TOPIC);
    for number in 0..messages {
        send(&cluster, &producer, 1, |system| system.message_group = Some(number.to_string()))
            .await;
    }
    cluster
}

async fn lag(cluster: &Cluster, group: &str) -> u64 {
    let progress = admin(cluster, &format!("consumerProgress -g {group} -t {TOPIC}")).await;
    progress["lag"].as_u64().expect("a lag")
}

/// Consumes the topic with a process that dies, and acknowledges nothing, whenever it has the
/// poison. Returns the number of dead letters.
async fn consume(
    cluster: &Cluster,
    kind: Kind,
    is_ordered: bool,
    attempts: u32,
    poison: u64,
) -> u64 {
    let name = &format!("{kind:?}-{is_ordered}-{attempts}-{poison}");
    group(cluster, name, is_ordered, attempts).await;

    let deadline = Instant::now() + 2 * DRAIN;
    let mut process = Process::start(cluster, kind, name).await;
    let mut processed = BTreeSet::new();
    let mut crashes = 0;
    while crashes < attempts
        || (processed.len() as u64 + 1 < MESSAGES && lag(cluster, name).await > 0)
    {
        assert!(Instant::now() < deadline, "{name}: {crashes} crashes, processed {processed:?}");

        let cache = process.fill_cache().await;
        if cache.iter().any(|(offset, _)| *offset == poison) {
            crashes += 1;
            process.die().await;
            process = Process::start(cluster, kind, name).await;
            continue;
        }
        for (offset, receipt) in cache {
            processed.insert(offset);
            process.ack(offset, receipt).await;
        }
    }

    eventually("every message is settled", DRAIN, async || match lag(cluster, name).await {
        0 => Ok(()),
        left => Err(left.to_string()),
    })
    .await;
    let dead_letters = stored(cluster, &format!("%DLQ%{name}")).await[0];
    assert_eq!(processed.len() as u64 + dead_letters, MESSAGES, "{name}");
    dead_letters
}

async fn only_the_poison_becomes_a_dead_letter(kind: Kind, is_ordered: bool) {
    let cluster = start(MESSAGES).await;

    let cases = [(3, 0), (3, 10), (3, MESSAGES - 1), (8, 10)];
    let runs =
        cases.map(|(attempts, poison)| consume(&cluster, kind, is_ordered, attempts, poison));
    assert_eq!(join_all(runs).await, [1; 4]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simple_consumer_loses_only_the_poison() {
    only_the_poison_becomes_a_dead_letter(Kind::Simple, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_loses_only_the_poison() {
    only_the_poison_becomes_a_dead_letter(Kind::Push, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_consumer_loses_only_the_poison() {
    only_the_poison_becomes_a_dead_letter(Kind::Pop, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_consumer_loses_only_the_poison() {
    only_the_poison_becomes_a_dead_letter(Kind::Push, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_guard_the_whole_batch_becomes_dead_letters() {
    let cluster = start(MESSAGES).await;
    admin(&cluster, "updateBrokerConfig -k guards.poison_messages -v false").await;
    assert_eq!(consume(&cluster, Kind::Push, false, 3, 0).await, MESSAGES);
    cluster.finish().await;
}

/// The sizes of the responses with which a push consumer gets the backlog once more.
async fn response_sizes(
    process: &mut Process<'_>,
    backlog: usize,
    is_answered: bool,
) -> Vec<usize> {
    let mut sizes = Vec::new();
    let deadline = Instant::now() + DRAIN;
    while sizes.iter().sum::<usize>() < backlog {
        assert!(Instant::now() < deadline, "{sizes:?}");

        let response = process.receive().await;
        sizes.extend(Some(response.len()).filter(|size| *size > 0));
        for (offset, receipt) in response.into_iter().filter(|_| is_answered) {
            process.ack(offset, receipt).await;
        }
    }
    sizes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_takes_only_a_few_more_calls() {
    let cluster = start(127).await;
    group(&cluster, "billing", false, 8).await;

    // Only the last five attempts are made apart.
    for _ in 0..3 {
        let mut process = Process::start(&cluster, Kind::Push, "billing").await;
        assert_eq!(response_sizes(&mut process, 127, false).await, [32, 32, 32, 31]);
        process.die().await;
    }

    let mut process = Process::start(&cluster, Kind::Push, "billing").await;
    assert_eq!(response_sizes(&mut process, 127, true).await, [1, 2, 4, 8, 16, 32, 32, 32]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_receives_once_a_run_recovers_on_the_last_attempt_in_growing_batches() {
    let cluster = start(127).await;
    group(&cluster, "billing", false, 3).await;
    let mut failing = Process::start(&cluster, Kind::Simple, "billing").await;
    response_sizes(&mut failing, 2 * 127, false).await;
    eventually("all messages are due", DRAIN, async || {
        let progress = admin(&cluster, "consumerProgress -g billing").await;
        (progress["queues"][0]["ready"] == 127).then_some(()).ok_or(progress.to_string())
    })
    .await;

    let mut sizes = Vec::new();
    for _ in 0..8 {
        let mut job = Process::start(&cluster, Kind::Simple, "billing").await;
        sizes.extend(response_sizes(&mut job, 1, true).await);
    }
    assert_eq!(sizes, [1, 2, 4, 8, 16, 32, 32, 32]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_that_a_push_consumer_reports_keep_their_batches() {
    let cluster = start(MESSAGES).await;
    group(&cluster, "billing", false, 5).await;
    let rpc = cluster.nodes[0].rpc();

    for attempt in 1..=4 {
        let messages = rpc.receive(push_request("billing", TOPIC), POLL).await.expect("a receive");
        assert_eq!(messages.len() as u64, MESSAGES, "attempt {attempt}");

        for message in &messages {
            let nack =
                rpc.change_invisible_duration("billing", TOPIC, entry(message), Duration::ZERO);
            nack.await.expect("a nack");
        }
    }
    cluster.finish().await;
}
