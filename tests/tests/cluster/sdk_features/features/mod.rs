//! The SDK's features, as scenarios that run against RaftMQ or Apache RocketMQ.

mod pulling;
mod receiving;
mod sending;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto::v2::MessageType;
use raftmq_client::{
    ClientConfig, ConsumeResult, Message, MessageView, Producer, ProducerBuilder, PushConsumer,
    PushConsumerBuilder,
};
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};
use tokio::sync::{Barrier, watch};

const INVISIBLE: Duration = Duration::from_secs(60);

/// The server under test.
#[allow(dead_code, reason = "each test binary uses one of them")]
pub(crate) enum Server<'a> {
    RaftMq(&'a Cluster),
    Apache(&'a tests::rocketmq::RocketMq),
}

/// One round of all features.
pub(crate) struct TestEnv<'a> {
    pub(crate) server: Server<'a>,
    pub(crate) round: &'static str,
    /// In the fault round: a barrier for all features, and the signal that the leader was killed.
    pub(crate) half_way: Option<(Barrier, watch::Sender<bool>)>,
}

impl TestEnv<'_> {
    /// In the fault round, returns after the leader is killed and before the next is elected.
    /// Otherwise returns immediately.
    async fn half_way(&self) {
        let Some((barrier, killed)) = &self.half_way else { return };
        barrier.wait().await;
        killed.subscribe().wait_for(|killed| *killed).await.expect("an open channel");
    }

    /// A name that is unique to this round.
    fn scoped(&self, name: &str) -> String {
        format!("{name}-{}", self.round)
    }

    fn cluster(&self) -> &Cluster {
        let Server::RaftMq(cluster) = self.server else { panic!("this feature needs RaftMQ") };
        cluster
    }

    async fn topic(&self, name: &str) -> String {
        self.topic_of(name, MessageType::Normal).await
    }

    async fn topic_of(&self, name: &str, accepts: MessageType) -> String {
        let topic = self.scoped(name);
        match self.server {
            Server::RaftMq(cluster) => cluster.topic_of(&topic, 2, accepts).await,
            Server::Apache(server) => {
                server.group(&topic).await;
                server.topic(&topic, 2, accepts).await;
            }
        }
        topic
    }

    /// RaftMQ creates consumer groups on first use.
    async fn group(&self, name: &str) {
        if let Server::Apache(server) = self.server {
            server.group(name).await;
        }
    }

    fn config(&self) -> ClientConfig {
        let all: Vec<String> = match self.server {
            Server::RaftMq(cluster) => {
                cluster.access_points().iter().map(ToString::to_string).collect()
            }
            Server::Apache(_) => vec![tests::rocketmq::PROXY.into()],
        };
        ClientConfig::new(&all.join(";")).expect("addresses")
    }

    fn producer(&self, topic: &str) -> ProducerBuilder {
        Producer::builder(self.config()).topic(topic)
    }

    fn push(&self, topic: &str) -> PushConsumerBuilder {
        PushConsumer::builder(self.config(), topic).subscribe(topic, "*")
    }

    /// Consumes `count` messages of a topic as `group`.
    async fn drain(&self, group: &str, topic: &str, count: usize) -> Vec<MessageView> {
        self.group(group).await;
        let got = Received::default();
        let consumer = PushConsumer::builder(self.config(), group).subscribe(topic, "*");
        let consumer = got.listen(consumer).await;
        got.has(count).await;
        assert!(consumer.close().await, "everything is acknowledged");
        got.messages()
    }
}

/// The messages that a listener received, without duplicates.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<Vec<MessageView>>>);

impl Received {
    fn add(&self, message: MessageView) {
        let mut all = self.0.lock();
        if all.iter().all(|known| known.message_id() != message.message_id()) {
            all.push(message);
        }
    }

    fn messages(&self) -> Vec<MessageView> {
        self.0.lock().clone()
    }

    fn texts(&self) -> BTreeSet<String> {
        self.messages().iter().map(text).collect()
    }

    /// Starts the consumer with a listener that records each message and succeeds.
    async fn listen(&self, consumer: PushConsumerBuilder) -> PushConsumer {
        let got = self.clone();
        let listening = consumer.listen(move |message| {
            got.add(message);
            async { ConsumeResult::Success }
        });
        listening.await.expect("it starts")
    }

    async fn has(&self, count: usize) {
        eventually("everything arrives", DRAIN, async || match self.messages().len() {
            received if received >= count => Ok(()),
            received => Err(format!("{received} of {count}: {:?}", self.texts())),
        })
        .await;
    }
}

fn text(message: &MessageView) -> String {
    String::from_utf8_lossy(message.body()).into_owned()
}

fn texts(all: &[&str]) -> BTreeSet<String> {
    all.iter().map(|text| (*text).to_owned()).collect()
}

async fn send(producer: &Producer, topic: &str, body: &str) {
    producer.send(Message::new(topic, body.to_owned())).await.expect("stored");
}

/// [`eventually`] for any error type, to ride out an election.
async fn wait<T, E: Debug>(goal: &str, call: impl AsyncFn() -> Result<T, E>) -> T {
    eventually(goal, DRAIN, async || call().await.map_err(|error| format!("{error:?}"))).await
}

type Feature<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

macro_rules! features {
    ($env:ident: $($name:path),+ $(,)?) => { vec![$(Box::pin($name($env)) as Feature<'_>),+] };
}

pub(crate) fn features<'a>(env: &'a TestEnv<'a>) -> Vec<Feature<'a>> {
    let mut all = features![env:
        sending::batches_keep_order_delays_and_encodings,
        sending::batch_is_stored_contiguously,
        sending::callbacks_get_send_results,
        sending::a_full_producer_refuses_or_waits,
        sending::long_bodies_are_compressed,
        sending::trace_context_is_propagated,
        receiving::receipt_handles_survive_a_failover,
        receiving::messages_arrive_as_a_stream,
        receiving::subscriptions_change,
        receiving::a_paused_consumer_gets_nothing,
        receiving::at_most_once_never_redelivers,
        receiving::idempotent_consumer_processes_a_key_once,
        receiving::tag_and_sql_filters_apply,
    ];
    // Apache's proxy chooses queues itself, and has neither pulls nor an address list.
    if matches!(env.server, Server::Apache(_)) {
        return all;
    }
    all.extend(features![env:
        sending::key_maps_to_one_queue,
        sending::nameservers_are_found_by_http,
        pulling::assigned_queues_are_reread_after_a_seek,
        pulling::broadcast_resumes_from_its_offset_file,
        pulling::group_starts_at_a_timestamp,
    ]);
    all
}
