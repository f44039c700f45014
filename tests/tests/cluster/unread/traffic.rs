//! The application's side of the tests: the messages of one topic, each of which is counted.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jepsen::Message;
use proto::remoting::Frame;
use proto::v2::{Code, MessageType};
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::consumer::{BATCH, Delivery, INVISIBLE};
use tests::{Cluster, Consumer, Failure, Ledger, Producer, body, eventually};

use super::steps::stored;
use crate::remoting::messages::{Record, records};
use crate::remoting::{self, pull};

pub(super) const MIB: u64 = 1 << 20;
/// The bodies of the tests that fill a log.
pub(super) const LARGE: usize = 64 << 10;
pub(super) const LARGE_PER_MIB: usize = 16;
/// Disks are measured once a second. A faster sender would outrun eviction on those of the tests.
pub(super) const TIME_PER_MIB: Duration = Duration::from_millis(70);
/// More than any disk or size limit of these tests takes.
const MAX_FLOOD_MIB: usize = 400;
const POLL: Duration = Duration::from_secs(2);

pub(super) struct Traffic<'a> {
    cluster: &'a Cluster,
    pub(super) topic: &'a str,
    producer: Producer,
    ledger: Arc<Ledger>,
}

impl<'a> Traffic<'a> {
    /// Creates a topic with one queue in each broker group.
    pub(super) async fn new(cluster: &'a Cluster, topic: &'a str, body_bytes: usize) -> Self {
        cluster.topic(topic, 1).await;
        Self::of_existing(cluster, topic, body_bytes)
    }

    pub(super) fn of_existing(cluster: &'a Cluster, topic: &'a str, body_bytes: usize) -> Self {
        let ledger = Arc::new(Ledger::new());
        let producer = Producer::new(&cluster.access_points(), topic, &ledger);
        Self { cluster, topic, producer: producer.with_bodies_of(body_bytes), ledger }
    }

    /// Gives a consumer group an offset at the start of the topic, in `broker-a` only.
    pub(super) async fn register(&self, group: &str) {
        let rpc = self.cluster.nameservers[0].rpc();
        let mut route = rpc.query_route(self.topic).await.expect("a route");
        route.retain(|queue| queue.broker.as_ref().is_some_and(|broker| broker.name == "broker-a"));
        rpc.update_offset(group, &route[0], 0).await.expect("the offset is stored");
    }

    pub(super) async fn send(&self, count: usize) {
        let sent = tokio::time::timeout(CATCH_UP, self.producer.send(count, 4)).await;
        assert_eq!(sent, Ok(count), "{} is refused", self.topic);
    }

    /// Sends messages, which `consumer` takes. A refused send may be waiting for it.
    pub(super) async fn send_to(&self, count: usize, consumer: &mut Consumer) {
        let mut sending = pin!(self.send(count));
        while tokio::time::timeout(POLL, &mut sending).await.is_err() {
            consumer.catches_up(DRAIN).await;
        }
        consumer.catches_up(DRAIN).await;
    }

    /// Sends half messages that nobody decides.
    pub(super) async fn send_halves(&self, count: usize) {
        for _ in 0..count {
            let (number, mut message) = self.producer.next_message();
            let properties = message.system_properties.as_mut().expect("system properties");
            properties.message_type = MessageType::Transaction.into();
            self.producer.attempt(number, &message).await.expect("it is stored");
        }
    }

    /// Sends one message. Returns the reason if there is no space for it.
    pub(super) async fn refusal(&self) -> Option<String> {
        let (number, message) = self.producer.next_message();
        match self.producer.attempt(number, &message).await {
            Ok(()) => None,
            Err(Failure::NotDone { code, message }) if code == i32::from(Code::TooManyRequests) => {
                Some(message)
            }
            Err(failure) => panic!("{}: {failure}", self.topic),
        }
    }

    /// Sends [`LARGE`] messages until one is refused.
    pub(super) async fn flood(&self) {
        self.flood_pausing(TIME_PER_MIB).await;
    }

    /// Returns the reason of the refusal.
    pub(super) async fn flood_pausing(&self, time_per_mib: Duration) -> String {
        for _ in 0..MAX_FLOOD_MIB {
            let refusals = join_all((0..LARGE_PER_MIB).map(|_| self.refusal())).await;
            if let Some(refusal) = refusals.into_iter().flatten().next() {
                return refusal;
            }
            tokio::time::sleep(time_per_mib).await;
        }
        panic!("{} has taken {MAX_FLOOD_MIB} MiB", self.topic);
    }

    /// The acknowledged messages.
    pub(super) fn sent(&self) -> BTreeSet<Message> {
        self.ledger.missing("no consumer group").into_iter().collect()
    }

    pub(super) fn count(&self) -> u64 {
        self.ledger.acknowledged() as u64
    }

    pub(super) async fn assert_all_stored(&self) {
        let found = async || stored(self.cluster, self.topic).await;
        let found = eventually("the topic is described", CATCH_UP, found).await;
        assert_eq!(found, self.count(), "{}", self.topic);
    }

    pub(super) fn consumer(&self, group: &str) -> Consumer {
        Consumer::new(&self.cluster.access_points(), group, self.topic, &self.ledger)
    }

    /// Consumes until the consumer group has received every acknowledged message, and no other.
    pub(super) async fn consume(&self, group: &str) {
        self.consumer(group).catches_up(DRAIN).await;
        assert_eq!(self.ledger.received(group), self.ledger.acknowledged());
    }

    /// Receives every acknowledged message from `source` once more, and acknowledges none.
    pub(super) async fn receive(&self, group: &str, source: &str) -> Vec<Delivery> {
        let expected = self.sent();
        let mut consumer = self.cluster.consumer(group, source);
        let mut deliveries = Vec::new();
        eventually(&format!("{group} receives from {source}"), DRAIN, async || {
            let received = consumer.receive(BATCH, INVISIBLE, POLL).await;
            deliveries.extend(received.map_err(|failure| failure.to_string())?);
            let count = deliveries.len();
            if count >= expected.len() { Ok(()) } else { Err(format!("{count} messages")) }
        })
        .await;

        let found: BTreeSet<_> =
            deliveries.iter().filter_map(|delivery| delivery.message).collect();
        assert_eq!((found, deliveries.len()), (expected.clone(), expected.len()), "{source}");
        deliveries
    }

    /// Pulls every acknowledged message from `source` with the classic protocol, and commits none.
    pub(super) async fn pull(&self, group: &str, source: &str) -> Vec<Record> {
        let expected = self.sent();
        let mut connection = self.connect().await;
        let mut pulled = Vec::new();
        eventually(&format!("{group} pulls from {source}"), DRAIN, async || {
            let request = pull(pulled.len() as u64).with("topic", source);
            let response = connection.call(request.with("consumerGroup", group)).await;
            if response.code == 0 {
                pulled.extend(records(response.body));
            }
            let count = pulled.len();
            if count >= expected.len() {
                Ok(())
            } else {
                Err(format!("{count}; {}", response.remark))
            }
        })
        .await;

        let found: BTreeSet<_> = pulled.iter().filter_map(|it| body::message(&it.body)).collect();
        assert_eq!((found, pulled.len()), (expected.clone(), expected.len()), "{source}");
        pulled
    }

    /// A classic connection at which the topic is served.
    pub(super) async fn connect(&self) -> Connection {
        let mut connection = Connection::open(self.cluster.nameservers[0].address).await;
        eventually("classic clients are served", CATCH_UP, async || {
            let response = connection.call(remoting::of_queue(30).with("topic", self.topic)).await;
            if response.code == 0 { Ok(()) } else { Err(response.remark) }
        })
        .await;
        connection
    }
}

pub(super) fn commit(group: &str, topic: &str, offset: u64) -> Frame {
    remoting::commit(offset).with("consumerGroup", group).with("topic", topic)
}
