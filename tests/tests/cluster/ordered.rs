//! Order per message group, and dead letters, while leaders are killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use jepsen::Message;
use parking_lot::{Mutex, MutexGuard};
use proto::v2;
use tests::cluster::ELECTION;
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc};
use tests::{Cluster, Failure, eventually};

use crate::calls::{any_queue, attempt_request, key_of, put_fifo_topic};
use crate::delivery::{entry, group};

const GROUPS: u32 = 6;
const CONSUMERS: usize = 3;
const KILLS: usize = 4;
const MAX_ATTEMPTS: u32 = 3;
const INVISIBLE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);
/// Time to consume everything after the last kill.
const DRAIN: Duration = Duration::from_secs(60);

/// A message group, and a sequence number within it.
type MessageKey = (u32, u32);

/// No consumer can process it.
fn is_poisoned((_, number): MessageKey) -> bool {
    number % 13 == 4
}

/// The consumer dead-letters it explicitly instead of exhausting its attempts.
fn is_forwarded_to_dlq((_, number): MessageKey) -> bool {
    number % 26 == 4
}

/// Checks the ordering guarantees as messages are delivered.
#[derive(Default)]
struct OrderChecker {
    /// An ack or a dead-letter request was sent, or the last attempt failed.
    settled: BTreeSet<MessageKey>,
    /// The server confirmed the ack or dead-letter request.
    confirmed: BTreeSet<MessageKey>,
    deliveries: usize,
    redeliveries: usize,
}

impl OrderChecker {
    /// Asserts that the batch redelivers no confirmed message and skips no earlier one.
    fn deliver(&mut self, batch: &[v2::Message]) {
        let mut before = BTreeSet::new();
        for message in batch {
            let key = key_of(&message.body);
            assert!(!self.confirmed.contains(&key), "{key:?} was redelivered");
            let missing = (0..key.1)
                .map(|number| (key.0, number))
                .find(|earlier| !self.settled.contains(earlier) && !before.contains(earlier));
            assert!(missing.is_none(), "{key:?} overtook {missing:?}");
            before.insert(key);
            self.deliveries += 1;
            self.redeliveries += usize::from(attempt_of(message) > 1);
        }
    }
}

fn attempt_of(message: &v2::Message) -> u32 {
    let attempt = message.system_properties.as_ref().and_then(|s| s.delivery_attempt);
    attempt.and_then(|attempt| u32::try_from(attempt).ok()).expect("deliveries are counted")
}

struct Workload {
    checker: Mutex<OrderChecker>,
    sent: AtomicUsize,
    stop: AtomicBool,
    finished: AtomicBool,
}

impl Workload {
    fn checker(&self) -> MutexGuard<'_, OrderChecker> {
        self.checker.lock()
    }
}

/// A client that moves to the next access point after a failure.
struct Client {
    rpcs: Vec<Rpc>,
    at: usize,
    calls: u64,
}

impl Client {
    fn new(cluster: &Cluster, id: &str) -> Self {
        let rpcs = cluster.access_points().into_iter().map(|a| Rpc::with_id(a, id)).collect();
        Self { rpcs, at: 0, calls: 0 }
    }

    fn rpc(&self) -> &Rpc {
        &self.rpcs[self.at % self.rpcs.len()]
    }

    async fn try_next_access_point(&mut self) {
        self.at += 1;
        tokio::time::sleep(PAUSE).await;
    }

    /// Sends until it is stored.
    async fn send(&mut self, message: &v2::Message) {
        while self.rpc().send(std::slice::from_ref(message), DEADLINE).await.is_err() {
            self.try_next_access_point().await;
        }
    }

    /// One receive call, retried with the same attempt id until it gets a response.
    async fn receive(&mut self, group: &str, topic: &str, until: &AtomicBool) -> Vec<v2::Message> {
        self.calls += 1;
        let attempt = format!("{}-{}", self.rpc().client_id(), self.calls);
        while !until.load(Ordering::Relaxed) {
            match self.attempt(group, topic, &attempt).await {
                Ok(messages) => return messages,
                Err(_) => self.try_next_access_point().await,
            }
        }
        Vec::new()
    }

    async fn attempt(
        &self,
        group: &str,
        topic: &str,
        attempt: &str,
    ) -> Result<Vec<v2::Message>, Failure> {
        let request = attempt_request(group, any_queue(topic, "broker-a"), INVISIBLE, attempt);
        self.rpc().receive(request, POLL).await
    }

    /// Retries until the server confirms (true) or rejects the receipt handle (false).
    async fn settle(&mut self, settlement: &Settlement, message: &v2::Message) -> bool {
        let invalid = i32::from(v2::Code::InvalidReceiptHandle);
        loop {
            let entry = entry(message);
            let response = match settlement {
                Settlement::Ack => match self.rpc().ack("audit", "orders", vec![entry]).await {
                    Ok(entries) => Ok(entries[0].status.as_ref().map_or(0, |status| status.code)),
                    Err(failure) => Err(failure),
                },
                Settlement::DeadLetter => self.rpc().give_up("audit", "orders", entry).await,
                Settlement::Nack => {
                    let nack = self.rpc().change_invisible_duration(
                        "audit",
                        "orders",
                        entry,
                        Duration::ZERO,
                    );
                    nack.await.map(|_| v2::Code::Ok.into())
                }
            };
            match response {
                Ok(code) if code == i32::from(v2::Code::Ok) => return true,
                Ok(code) => assert_eq!(code, invalid, "only an invalid handle may fail"),
                Err(failure) if failure.code() == invalid => (),
                Err(_) => {
                    self.try_next_access_point().await;
                    continue;
                }
            }
            return false;
        }
    }
}

enum Settlement {
    Ack,
    DeadLetter,
    Nack,
}

async fn produce(mut client: Client, workload: Arc<Workload>, group: u32) {
    let mut number = 0;
    while !workload.stop.load(Ordering::Relaxed) {
        let mut message = normal_message(
            "orders",
            Message::new(1000 + group, number),
            format!("{group}-{number}").into(),
        );
        let system = message.system_properties.as_mut().expect("system properties");
        system.message_group = Some(format!("group-{group}"));
        system.message_type = v2::MessageType::Fifo.into();
        client.send(&message).await;
        workload.sent.fetch_add(1, Ordering::Relaxed);
        number += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn consume(mut client: Client, workload: Arc<Workload>) {
    while !workload.finished.load(Ordering::Relaxed) {
        let batch = client.receive("audit", "orders", &workload.finished).await;
        workload.checker().deliver(&batch);
        // Messages after a failure in their message group are released in reverse order, because
        // the block becomes ready again with its first message.
        let mut failed: BTreeMap<u32, Vec<&v2::Message>> = BTreeMap::new();
        for message in &batch {
            let key = key_of(&message.body);
            if let Some(after) = failed.get_mut(&key.0) {
                after.push(message);
                continue;
            }
            let attempt = attempt_of(message);
            let settlement = match () {
                () if !is_poisoned(key) => Settlement::Ack,
                () if is_forwarded_to_dlq(key) && attempt > 1 => Settlement::DeadLetter,
                () => Settlement::Nack,
            };
            if matches!(settlement, Settlement::Nack) {
                if attempt >= MAX_ATTEMPTS {
                    workload.checker().settled.insert(key);
                }
                failed.insert(key.0, vec![message]);
                continue;
            }
            workload.checker().settled.insert(key);
            if client.settle(&settlement, message).await {
                workload.checker().confirmed.insert(key);
            }
        }
        for message in failed.into_values().flat_map(|messages| messages.into_iter().rev()) {
            client.settle(&Settlement::Nack, message).await;
        }
    }
}

async fn set_up() -> Cluster {
    let cluster = Cluster::of(3).start().await;
    put_fifo_topic(&cluster, 3).await;
    group(&cluster, "audit", true, MAX_ATTEMPTS).await;
    cluster
}

/// Kills leaders during receives, acks, releases and dead-lettering. No message overtakes an
/// unacked one of its group, none is redelivered after its ack, and each poisoned one is
/// dead-lettered once.
#[tokio::test(flavor = "multi_thread")]
async fn order_and_dead_letters_survive_leader_kills() {
    let cluster = set_up().await;
    let workload = Arc::new(Workload {
        checker: Mutex::default(),
        sent: AtomicUsize::new(0),
        stop: AtomicBool::new(false),
        finished: AtomicBool::new(false),
    });
    let mut producers = tokio::task::JoinSet::new();
    for group in 0..GROUPS {
        let client = Client::new(&cluster, &format!("producer-{group}"));
        producers.spawn(produce(client, Arc::clone(&workload), group));
    }
    let mut consumers = tokio::task::JoinSet::new();
    for number in 0..CONSUMERS {
        let client = Client::new(&cluster, &format!("consumer-{number}"));
        consumers.spawn(consume(client, Arc::clone(&workload)));
    }
    for _ in 0..KILLS {
        let (old, status) = cluster.leader().await;
        let before = workload.checker().deliveries;
        let moment = Duration::from_millis(proto::clock::wall_now().0 % 700);
        eventually("deliveries continue", ELECTION, async || {
            let more = workload.checker().deliveries - before;
            if more > 40 { Ok(()) } else { Err(format!("{more} deliveries")) }
        })
        .await;
        tokio::time::sleep(moment).await;
        old.kill();
        cluster.leader_after(status.term).await;
        old.start();
    }
    workload.stop.store(true, Ordering::Relaxed);
    producers.join_all().await;
    let sent = workload.sent.load(Ordering::Relaxed);
    eventually("every message is consumed or dead-lettered", DRAIN, async || {
        while let Some(ended) = consumers.try_join_next() {
            ended.expect("the consumer succeeds");
        }
        let settled = workload.checker().settled.len();
        if settled == sent { Ok(()) } else { Err(format!("{settled} of {sent}")) }
    })
    .await;

    let mut dead: BTreeMap<MessageKey, usize> = BTreeMap::new();
    let expected: BTreeSet<MessageKey> =
        workload.checker().settled.iter().copied().filter(|key| is_poisoned(*key)).collect();
    let mut dlq_reader = Client::new(&cluster, "undertaker");
    eventually("the dead letters are read", DRAIN, async || {
        let letters = dlq_reader.receive("undertaker", "%DLQ%audit", &AtomicBool::new(false)).await;
        for letter in &letters {
            *dead.entry(key_of(&letter.body)).or_default() += 1;
            let system = letter.system_properties.as_ref().expect("system properties");
            let origin = system.dead_letter_queue.as_ref().expect("a dead letter names its origin");
            assert_eq!((&*origin.topic, &origin.message_id), ("orders", &system.message_id));
        }
        let entries = letters.iter().map(entry).collect();
        let _ = dlq_reader.rpc().ack("undertaker", "%DLQ%audit", entries).await;
        if letters.is_empty() && dead.len() >= expected.len() {
            return Ok(());
        }
        Err(format!("{} of {}", dead.len(), expected.len()))
    })
    .await;
    workload.finished.store(true, Ordering::Relaxed);
    while let Some(ended) = consumers.join_next().await {
        ended.expect("the consumer succeeds");
    }
    assert_eq!(dead.keys().copied().collect::<BTreeSet<_>>(), expected);
    assert!(dead.values().all(|count| *count == 1), "duplicate dead letters: {dead:?}");
    let checker = std::mem::take(&mut *workload.checker());
    assert!(checker.redeliveries > 0, "the kills caused no redelivery");
    cluster.replicas_agree().await;
    cluster.finish().await;
}
