//! Official clients and our SDK read each other's messages: every type, with every attribute.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures::future::join_all;
use parking_lot::Mutex;
use proto::{admin, clock, v2::MessageType};
use raftmq_client::{
    ClientConfig, ConsumeResult, Message, MessageView, Producer, PushConsumer, Resolution,
};
use tests::library::{Ending, Incoming, Library, Outgoing, Subscription, Verdict};
use tests::official::{LANGUAGES, Language};
use tests::{Cluster, eventually};

const KINDS: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];
/// Delivery timeout on a busy machine.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
const INVISIBLE: Duration = Duration::from_secs(120);
/// The delay of delayed messages, in whole seconds because some libraries support nothing finer.
const DELAY_S: u64 = 5;
/// Ordered messages of each message group.
const STEPS: usize = 5;

/// A message in a form that compares across clients.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Observed {
    topic: String,
    body: String,
    tag: Option<String>,
    keys: Vec<String>,
    properties: BTreeMap<String, String>,
    message_group: Option<String>,
    deliver_at_ms: Option<u64>,
}

/// Received messages with their ids, in delivery order.
type Arrivals = Vec<(String, Observed)>;

fn sorted(keys: &[String]) -> Vec<String> {
    let mut keys = keys.to_vec();
    keys.sort();
    keys
}

impl From<&Outgoing> for Observed {
    fn from(sent: &Outgoing) -> Self {
        Self {
            topic: sent.topic.clone(),
            body: sent.body.clone().expect("a text"),
            tag: sent.tag.clone(),
            keys: sorted(&sent.keys),
            properties: sent.properties.clone(),
            message_group: sent.message_group.clone(),
            deliver_at_ms: sent.deliver_at_ms,
        }
    }
}

impl From<&Incoming> for Observed {
    fn from(received: &Incoming) -> Self {
        assert!(!received.corrupted, "{received:?}");
        Self {
            topic: received.topic.clone(),
            body: received.text().to_owned(),
            tag: received.tag.clone(),
            keys: sorted(&received.keys),
            properties: received.properties.clone(),
            message_group: received.message_group.clone(),
            deliver_at_ms: received.deliver_at_ms,
        }
    }
}

impl From<&MessageView> for Observed {
    fn from(received: &MessageView) -> Self {
        let properties = received.properties().iter().map(|(k, v)| (k.clone(), v.clone()));
        let due = received.deliver_at().map(|at| at.duration_since(UNIX_EPOCH).expect("later"));
        Self {
            topic: received.topic().to_owned(),
            body: String::from_utf8_lossy(received.body()).into_owned(),
            tag: received.tag().map(str::to_owned),
            keys: sorted(received.keys()),
            properties: properties.collect(),
            message_group: received.message_group().map(str::to_owned),
            deliver_at_ms: due.map(clock::millis),
        }
    }
}

/// The messages of one type that a client sends.
fn messages(topic: &str, kind: MessageType, sender: &str) -> Vec<Outgoing> {
    let text = |body: &str| Outgoing::to(topic, &format!("{body} by {sender}"));
    let full = |body: &str| {
        let message = text(body).tag("fruit").key("order-17").key("苹果");
        message.property("colour", "red").property("größe", "XL 🍎")
    };
    match kind {
        MessageType::Fifo => (0..STEPS)
            .flat_map(|step| ["left", "right"].map(|side| (step, side)))
            .map(|(step, side)| {
                full(&format!("{side} {step}")).message_group(&format!("{side}-{sender}"))
            })
            .collect(),
        MessageType::Delay => {
            let due = (clock::wall_now().0 / 1000 + DELAY_S) * 1000;
            vec![text("plain").deliver_at(due), full("full").deliver_at(due)]
        }
        MessageType::Transaction => vec![
            full("committed").transaction(Ending::Commit),
            full("rolled back").transaction(Ending::Rollback),
            full("committed when asked").transaction(Ending::Open),
        ],
        _ => vec![text("plain"), full("full")],
    }
}

async fn send(producer: &Producer, outgoing: &Outgoing) -> String {
    let mut message =
        Message::new(&outgoing.topic, outgoing.body.clone().expect("a text").into_bytes());
    message = outgoing.tag.iter().fold(message, Message::tag);
    message = outgoing.keys.iter().fold(message, Message::key);
    message = outgoing.properties.iter().fold(message, |message, (k, v)| message.property(k, v));
    message = outgoing.message_group.iter().fold(message, Message::message_group);
    if let Some(due) = outgoing.deliver_at_ms {
        message = message.deliver_at(UNIX_EPOCH + Duration::from_millis(due));
    }
    let Some(ending) = outgoing.transaction else {
        return producer.send(message).await.expect("stored").message_id().to_owned();
    };
    let transaction = producer.send_transactional(message).await.expect("stored");
    match ending {
        Ending::Commit => transaction.commit().await.expect("committed"),
        Ending::Rollback => transaction.rollback().await.expect("rolled back"),
        Ending::Open => {}
    }
    transaction.receipt().message_id().to_owned()
}

/// The messages of both clients that must be delivered, by id.
struct Expected(BTreeMap<String, Observed>);

impl Expected {
    fn add(&mut self, id: String, sent: &Outgoing) {
        if sent.transaction != Some(Ending::Rollback) {
            assert_eq!(self.0.insert(id, sent.into()), None, "two messages have one id");
        }
    }

    /// Asserts that exactly these messages arrived, unchanged and in order within each message
    /// group. Duplicates are allowed.
    fn assert_delivered(&self, consumer: &str, arrivals: &Arrivals) {
        let delivered: BTreeMap<String, Observed> = arrivals.iter().cloned().collect();
        assert_eq!(delivered, self.0, "{consumer}");
        let mut steps: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (_, observed) in arrivals {
            let Some(group) = &observed.message_group else { continue };
            let steps = steps.entry(group).or_default();
            if !steps.contains(&observed.body.as_str()) {
                steps.push(&observed.body);
            }
        }
        for (group, steps) in steps {
            assert!(steps.is_sorted(), "{consumer}, {group}: {steps:?}");
        }
    }

    fn missing(&self, arrivals: &Arrivals) -> usize {
        self.0.keys().filter(|id| !arrivals.iter().any(|(delivered, _)| delivered == *id)).count()
    }
}

async fn consumer_group(cluster: &Cluster, group: &str, kind: MessageType) {
    let fifo = kind == MessageType::Fifo;
    cluster
        .consumer_group(admin::GroupConfig { group: group.to_owned(), fifo, ..Default::default() })
        .await;
}

/// Both clients send messages of one type to one topic, and both consume it.
async fn exchange(cluster: &Cluster, library: &Library, kind: MessageType) {
    let language = library.language.name();
    let topic = &format!("{language}-{}", kind.as_str_name().to_lowercase());
    cluster.topic_of(topic, 4, kind).await;
    let ours = &format!("{topic}-ours");
    let theirs = &format!("{topic}-theirs");
    consumer_group(cluster, ours, kind).await;
    consumer_group(cluster, theirs, kind).await;

    let config = || ClientConfig::new(&cluster.nodes[0].addresses.client.to_string());
    let config = || config().expect("an address");
    let producer = Producer::builder(config()).topic(topic);
    let producer = producer.checker(|_| async { Resolution::Commit });
    let producer = producer.build().await.expect("it starts");
    let check_result = (kind == MessageType::Transaction).then_some(Verdict::Commit);
    let official = library.producer(&[topic], check_result).await.expect("it starts");
    let arrived: Arc<Mutex<Arrivals>> = Arc::default();
    let arrive = Arc::clone(&arrived);
    let consumer = PushConsumer::builder(config(), ours).subscribe(topic, "*");
    let consumer = consumer.listen(move |message| {
        let one = (message.message_id().to_owned(), Observed::from(&message));
        arrive.lock().push(one);
        async { ConsumeResult::Success }
    });
    let consumer = consumer.await.expect("it starts");

    let mut expected = Expected(BTreeMap::new());
    for message in messages(topic, kind, "raftmq") {
        expected.add(send(&producer, &message).await, &message);
    }
    for message in messages(topic, kind, language) {
        let receipt = official.send(&message).await;
        expected.add(receipt.unwrap_or_else(|why| panic!("{message:?}: {why:?}")).id, &message);
    }

    // The official client receives every message.
    let simple = library.simple(&Subscription::of(theirs, topic)).await.expect("it starts");
    let start = Instant::now();
    let mut read = Arrivals::new();
    while expected.missing(&read) > 0 {
        assert!(
            start.elapsed() < DELIVERY_TIMEOUT,
            "{topic}: {expected:?} of {read:?}",
            expected = expected.0
        );
        for message in simple.receive(32, INVISIBLE).await.expect("received") {
            simple.ack(&message).await.expect("acknowledged");
            read.push((message.id.clone(), Observed::from(&message)));
        }
    }
    expected.assert_delivered(&format!("{language}: {topic}"), &read);
    // So does the SDK.
    eventually(&format!("{topic} arrives at our consumer"), DELIVERY_TIMEOUT, async || {
        match expected.missing(&arrived.lock()) {
            0 => Ok(()),
            missing => Err(format!("{missing} are missing")),
        }
    })
    .await;
    assert!(consumer.close().await, "everything is acknowledged");
    expected.assert_delivered(topic, &arrived.lock());
    simple.close().await.expect("it closes");
    official.close().await.expect("it closes");
    producer.close().await;
}

async fn all_kinds(cluster: &Cluster, language: Language) {
    let access_point = cluster.nameservers[0].address.to_string();
    let library = Library::open(language, &access_point, cluster.scratch.path()).await;
    join_all(KINDS.map(|kind| exchange(cluster, &library, kind))).await;
}

/// Normal, ordered, delayed and transactional messages with tags, keys and properties, both ways.
#[tokio::test(flavor = "multi_thread")]
async fn official_clients_and_the_sdk_exchange_messages() {
    let cluster = Cluster::of(1).set("transaction.timeout", "1s").start().await;
    join_all(LANGUAGES.map(|language| all_kinds(&cluster, language))).await;
    cluster.finish().await;
}
