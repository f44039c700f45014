//! The SDK's features, as scenarios that run against RaftMQ or Apache RocketMQ.

mod pulling;
mod receiving;
mod sending;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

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

/// One round on the cluster.
pub(crate) struct Stage<'a> {
    pub(crate) server: Server<'a>,
    pub(crate) round: &'static str,
    /// In the round in which the leader dies: where all features meet, and what tells them that it
    /// is dead.
    pub(crate) half_way: Option<(Barrier, watch::Sender<bool>)>,
}

impl Stage<'_> {
    /// Comes back when the leader is dead and nobody leads yet, or at once when none is to die.
    async fn half_way(&self) {
        let Some((everybody, dead)) = &self.half_way else { return };
        everybody.wait().await;
        dead.subscribe().wait_for(|dead| *dead).await.expect("the stage is there");
    }

    /// A name that only this round uses.
    fn own(&self, name: &str) -> String {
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
        let topic = self.own(name);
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

    /// Everything that a topic holds, by a group of this name.
    async fn drain(&self, group: &str, topic: &str, count: usize) -> Vec<MessageView> {
        self.group(group).await;
        let got = Got::default();
        let consumer = PushConsumer::builder(self.config(), group).subscribe(topic, "*");
        let consumer = got.listen(consumer).await;
        got.has(count).await;
        assert!(consumer.close().await, "everything is acknowledged");
        got.messages()
    }
}

/// What a listener got, each message once: a repeated delivery is legal.
#[derive(Clone, Default)]
struct Got(Arc<Mutex<Vec<MessageView>>>);

impl Got {
    fn add(&self, message: MessageView) {
        let mut all = self.0.lock().expect("no holder panics");
        if all.iter().all(|known| known.message_id() != message.message_id()) {
            all.push(message);
        }
    }

    fn messages(&self) -> Vec<MessageView> {
        self.0.lock().expect("no holder panics").clone()
    }

    fn texts(&self) -> BTreeSet<String> {
        self.messages().iter().map(text).collect()
    }

    /// Keeps a consumer's messages, all of which are a success.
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
            there if there >= count => Ok(()),
            there => Err(format!("{there} of {count}: {:?}", self.texts())),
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

/// [`eventually`], for whatever stands in the way while nobody leads.
async fn wait<T, E: Debug>(what: &str, call: impl AsyncFn() -> Result<T, E>) -> T {
    eventually(what, DRAIN, async || call().await.map_err(|error| format!("{error:?}"))).await
}

type Feature<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

macro_rules! features {
    ($stage:ident: $($name:path),+ $(,)?) => { vec![$(Box::pin($name($stage)) as Feature<'_>),+] };
}

pub(crate) fn features<'a>(stage: &'a Stage<'a>) -> Vec<Feature<'a>> {
    let mut all = features![stage:
        sending::batches_keep_order_delays_and_encodings,
        sending::a_batch_is_stored_as_one,
        sending::callbacks_are_told,
        sending::a_full_producer_refuses_or_waits,
        sending::long_bodies_are_compressed,
        sending::traces_go_on,
        receiving::what_was_received_is_acknowledged_later,
        receiving::messages_come_as_a_stream,
        receiving::subscriptions_change,
        receiving::a_paused_consumer_gets_nothing,
        receiving::at_most_once_is_once,
        receiving::a_payment_is_made_once,
        receiving::filters_hold,
    ];
    // Apache's proxy chooses queues itself, and has neither pulls nor an address list.
    if matches!(stage.server, Server::Apache(_)) {
        return all;
    }
    all.extend(features![stage:
        sending::a_key_has_a_queue,
        sending::nameservers_are_found_by_http,
        pulling::queues_are_read_again_from_any_place,
        pulling::a_broadcast_goes_on_where_its_file_says,
        pulling::a_group_begins_at_a_time,
    ]);
    all
}
