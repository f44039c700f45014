//! Leader kills at the critical point of each feature. `fault.hold` pauses the leader there, and
//! the kill follows after a random delay.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use jepsen::Message;
use proto::admin;
use proto::clock::wall_now;
use proto::v2::{self, MessageType, TransactionResolution};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::cluster::ELECTION;
use tests::consumer::{BATCH, Consumer, Delivery};
use tests::node::Node;
use tests::outcome::Failure;
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc};
use tests::{Cluster, body, eventually};

use crate::calls::{connect_producer, id_of};
use crate::delivery::group;

const TOPIC: &str = "orders";
const GROUP: &str = "audit";
/// The duration of the hold, which occurs once per process.
const HOLD: Duration = Duration::from_millis(800);
/// Most kills fall within the hold, and some after it.
const KILL_DELAY_MS: std::ops::Range<u64> = 0..1_000;
/// The log message of a held leader.
const HOLD_MESSAGE: &str = "held by fault.hold";
const PAUSE: Duration = Duration::from_millis(20);
const POLL: Duration = Duration::from_secs(5);
const INVISIBLE: Duration = Duration::from_secs(10);

fn kills() -> usize {
    tests::scaled(2, 3)
}

/// A cluster in which each process is held once, while it leads.
struct HeldCluster {
    cluster: Cluster,
    random: StdRng,
    point: &'static str,
    /// Each node's hold count when its current process started.
    before: BTreeMap<u64, usize>,
}

impl HeldCluster {
    async fn of(point: &'static str, settings: &[(&str, &str)]) -> Self {
        let random = StdRng::seed_from_u64(tests::faults::seed(point));
        let hold = format!("{point} {}ms", HOLD.as_millis());
        let plan = Cluster::of(3).set("fault.hold", &hold);
        let plan = settings.iter().fold(plan, |plan, (key, value)| plan.set(key, value));
        Self { cluster: plan.start().await, random, point, before: BTreeMap::new() }
    }

    fn rpcs(&self) -> Vec<Rpc> {
        self.cluster.nodes.iter().map(|node| node.rpc()).collect()
    }

    /// A node whose current process has been held.
    fn held(&self) -> Option<Arc<Node>> {
        let has_held = |node: &&Arc<Node>| {
            hold_count(node) > self.before.get(&node.id).copied().unwrap_or_default()
        };
        self.cluster.nodes.iter().find(has_held).cloned()
    }

    /// Kills a node, and restarts it once another one leads.
    async fn replace(&mut self, node: &Arc<Node>) {
        let (leader, status) = self.cluster.leader().await;
        node.kill();
        self.before.insert(node.id, hold_count(node));
        let after = if leader.id == node.id { status.term } else { 0 };
        self.cluster.leader_after(after).await;
        node.start();
        eventually("the node responds", ELECTION, async || {
            node.status().await.map(drop).map_err(|error| format!("{error:#}"))
        })
        .await;
    }

    /// Restarts the nodes that were already held, so that any leader holds the next command.
    async fn arm(&mut self) {
        while let Some(node) = self.held() {
            self.replace(&node).await;
        }
    }

    /// Waits until the leader is held, and kills it after a random delay.
    async fn kill(&mut self) {
        let goal = format!("a leader is held {}", self.point);
        let victim =
            eventually(&goal, ELECTION, async || self.held().ok_or_else(|| "not yet".to_owned()))
                .await;
        let later = Duration::from_millis(self.random.random_range(KILL_DELAY_MS));
        tokio::time::sleep(later).await;
        eprintln!("{}: {victim:?} dies {later:?} later", self.point);
        self.replace(&victim).await;
    }

    /// Checks the history, and that the replicas are equal.
    async fn end(self) {
        self.cluster.finish().await;
    }
}

/// The number of holds in all of a node's processes.
fn hold_count(node: &Arc<Node>) -> usize {
    node.process().log().matches(HOLD_MESSAGE).count()
}

/// Retries round-robin over the nodes until the call succeeds or is rejected.
async fn retry<T>(
    rpcs: &[Rpc],
    mut call: impl AsyncFnMut(&Rpc) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let start = Instant::now();
    for turn in 0.. {
        match call(&rpcs[turn % rpcs.len()]).await {
            Ok(done) => return Ok(done),
            Err(failure @ Failure::Rejected { .. }) => return Err(failure),
            Err(failure) => assert!(start.elapsed() < ELECTION, "{failure}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    unreachable!("the loop is unbounded")
}

fn message(number: u32, kind: MessageType) -> v2::Message {
    let number = Message::new(1, number);
    let mut message = normal_message(TOPIC, number, body::of(number, 64));
    message.system_properties.as_mut().expect("system properties").message_type = kind.into();
    message
}

/// Retries a send through any node, with one client id, until it is stored.
async fn send(rpcs: &[Rpc], message: &v2::Message) -> v2::SendResultEntry {
    let id = rpcs[0].client_id().to_owned();
    let sent = retry(rpcs, async |rpc| {
        let rpc = Rpc::with_id(rpc.address(), &id);
        rpc.send(std::slice::from_ref(message), DEADLINE).await
    });
    sent.await.expect("stored").remove(0)
}

async fn end_transaction(rpcs: &[Rpc], id: &str, verdict: TransactionResolution) {
    let start = Instant::now();
    for turn in 0.. {
        match rpcs[turn % rpcs.len()].end_transaction(TOPIC, id, verdict).await {
            Ok(()) => return,
            Err(Failure::Rejected { code, message }) => panic!("rejected ({code}): {message}"),
            Err(failure) => assert!(start.elapsed() < ELECTION, "{failure}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn entries(cluster: &Cluster, topic: &str) -> u64 {
    let request = admin::DescribeTopicRequest { topic: topic.into() };
    eventually("the leader describes the topic", ELECTION, async || {
        let (leader, _) = cluster.leader().await;
        let response = leader.rpc().admin().describe_topic(request.clone()).await;
        let response = response.map_err(|error| error.to_string())?.into_inner();
        match response.error {
            None => Ok(response.queues.iter().map(|q| q.max_offset - q.min_offset).sum()),
            Some(error) => Err(format!("{error:?}")),
        }
    })
    .await
}

/// Receives until it has `expected` messages and a poll is empty. Returns their positions.
async fn receive_all(
    consumer: &mut Consumer,
    expected: usize,
) -> BTreeMap<String, BTreeSet<jepsen::Position>> {
    let mut seen: BTreeMap<String, BTreeSet<jepsen::Position>> = BTreeMap::new();
    let start = Instant::now();
    loop {
        assert!(start.elapsed() < 2 * ELECTION, "{} of {expected}", seen.len());
        match consumer.receive(BATCH, INVISIBLE, POLL).await {
            Ok(got) if got.is_empty() && seen.len() >= expected => return seen,
            Ok(got) => {
                for delivery in &got {
                    seen.entry(delivery.id.clone()).or_default().insert(delivery.place.clone());
                }
                let _ = consumer.ack(&got).await;
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

fn assert_stored_once(seen: &BTreeMap<String, BTreeSet<jepsen::Position>>) {
    assert!(seen.values().all(|places| places.len() == 1), "stored twice: {seen:?}");
}

/// Commits and rolls back transactions while leaders are killed at `point`.
async fn transactions_at(point: &'static str) {
    let mut setup = HeldCluster::of(point, &[]).await;
    setup.cluster.topic_of(TOPIC, 2, MessageType::Transaction).await;
    let rpcs = setup.rpcs();
    let mut committed = BTreeSet::new();
    for round in 0..kills() {
        setup.arm().await;
        let numbers = (0..4).map(|n| u32::try_from(round).expect("in range") * 4 + n);
        let halves: Vec<v2::Message> =
            numbers.map(|number| message(number, MessageType::Transaction)).collect();
        let transact = async |(n, half): (usize, &v2::Message)| {
            let verdict = match n % 2 {
                0 => TransactionResolution::Commit,
                _ => TransactionResolution::Rollback,
            };
            let transaction = send(&rpcs, half).await.transaction_id;
            assert_eq!(send(&rpcs, half).await.transaction_id, transaction, "sent once");
            end_transaction(&rpcs, &transaction, verdict).await;
            // A repeated request must succeed, as a client sends one after a lost response.
            end_transaction(&rpcs, &transaction, verdict).await;
        };
        let all = futures::future::join_all(halves.iter().enumerate().map(transact));
        tokio::join!(all, setup.kill());
        committed.extend(halves.iter().step_by(2).map(id_of));
    }
    assert_eq!(entries(&setup.cluster, TOPIC).await, committed.len() as u64);
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    let seen = receive_all(&mut consumer, committed.len()).await;
    assert_stored_once(&seen);
    assert_eq!(seen.into_keys().collect::<BTreeSet<_>>(), committed);
    setup.end().await;
}

/// The half message is stored, and the leader dies before it responds.
#[tokio::test(flavor = "multi_thread")]
async fn between_half_and_commit() {
    transactions_at("after AppendHalf").await;
}

/// The commit is applied, and the leader dies before it responds.
#[tokio::test(flavor = "multi_thread")]
async fn between_commit_and_response() {
    transactions_at("after EndTransaction").await;
}

/// The check reached the producer, and the leader dies before it records the check. The transaction
/// ends once, as the producer decides, whichever leader sent the check.
#[tokio::test(flavor = "multi_thread")]
async fn between_check_and_response() {
    let settings = [("transaction.timeout", "1s"), ("transaction.check_interval", "1s")];
    let mut setup = HeldCluster::of("before CheckTransactions", &settings).await;
    setup.cluster.topic_of(TOPIC, 2, MessageType::Transaction).await;
    let rpcs = setup.rpcs();
    let mut telemetry = connect_producer(&setup.cluster, TOPIC).await;
    let responder = {
        let rpcs = rpcs.clone();
        tokio::spawn(async move {
            while let Ok(Some(command)) = telemetry.down.message().await {
                use v2::telemetry_command::Command::RecoverOrphanedTransactionCommand;
                let Some(RecoverOrphanedTransactionCommand(check)) = command.command else {
                    continue;
                };
                let number = body::message(&check.message.expect("it is there").body);
                let commits = number.expect("a body of this test").0.is_multiple_of(2);
                let verdict = if commits {
                    TransactionResolution::Commit
                } else {
                    TransactionResolution::Rollback
                };
                let wait = rand::rng().random_range(0..2 * 800);
                let rpcs = rpcs.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(wait)).await;
                    end_transaction(&rpcs, &check.transaction_id, verdict).await;
                });
            }
        })
    };
    let mut committed = BTreeSet::new();
    for round in 0..kills() {
        setup.arm().await;
        for n in 0..4 {
            let number = u32::try_from(round).expect("in range") * 4 + n;
            let half = message(number, MessageType::Transaction);
            send(&rpcs, &half).await;
            if Message::new(1, number).0.is_multiple_of(2) {
                committed.insert(id_of(&half));
            }
        }
        setup.kill().await;
    }
    let expected = committed.len() as u64;
    eventually("every transaction has ended", 2 * ELECTION, async || {
        let request = admin::ListTransactionsRequest::default();
        let (leader, _) = setup.cluster.leader().await;
        let open = leader.rpc().admin().list_transactions(request).await;
        let open = open.map_err(|error| error.to_string())?.into_inner();
        if open.error.is_none() && open.transactions.is_empty() {
            Ok(())
        } else {
            Err(format!("{open:?}"))
        }
    })
    .await;
    responder.abort();
    assert_eq!(entries(&setup.cluster, TOPIC).await, expected);
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    let seen = receive_all(&mut consumer, committed.len()).await;
    assert_stored_once(&seen);
    assert_eq!(seen.into_keys().collect::<BTreeSet<_>>(), committed);
    setup.end().await;
}

async fn all_fired(cluster: &Cluster, count: usize) {
    eventually("all have fired", ELECTION, async || {
        let fired = entries(cluster, TOPIC).await;
        if fired == count as u64 { Ok(()) } else { Err(format!("{fired} of {count}")) }
    })
    .await;
}

/// The leader dies just before or after it fires due messages. Each is delivered once, never early,
/// and soon after the failover.
async fn delayed_at(point: &'static str) {
    let mut setup = HeldCluster::of(point, &[]).await;
    setup.cluster.topic_of(TOPIC, 2, MessageType::Delay).await;
    let rpcs = setup.rpcs();
    let mut due = BTreeMap::new();
    for round in 0..kills() {
        // While messages are due, every new leader is held and `arm` would never finish.
        all_fired(&setup.cluster, due.len()).await;
        setup.arm().await;
        for n in 0..8 {
            let number = u32::try_from(round).expect("in range") * 8 + n;
            let mut delayed = message(number, MessageType::Delay);
            let at = wall_now().plus(Duration::from_millis(900 + u64::from(n) * 60));
            let system = delayed.system_properties.as_mut().expect("system properties");
            system.delivery_timestamp = Some(at.into());
            send(&rpcs, &delayed).await;
            due.insert(id_of(&delayed), at);
        }
        setup.kill().await;
    }
    let ready = Instant::now();
    all_fired(&setup.cluster, due.len()).await;
    eprintln!("{point}: all there {:?} after the last leader", ready.elapsed());
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    let start = Instant::now();
    let mut seen: BTreeMap<String, BTreeSet<jepsen::Position>> = BTreeMap::new();
    while seen.len() < due.len() {
        assert!(start.elapsed() < 2 * ELECTION, "{} of {}", seen.len(), due.len());
        let Ok(got) = consumer.receive(BATCH, INVISIBLE, POLL).await else { continue };
        for delivery in &got {
            let system = delivery.raw.system_properties.as_ref().expect("system properties");
            let stored = system.store_timestamp.expect("a store timestamp");
            let at: prost_types::Timestamp = due[&delivery.id].into();
            let key = |t: &prost_types::Timestamp| (t.seconds, t.nanos);
            assert!(key(&stored) >= key(&at), "{} was delivered early", delivery.id);
            seen.entry(delivery.id.clone()).or_default().insert(delivery.place.clone());
        }
        let _ = consumer.ack(&got).await;
    }
    assert_stored_once(&seen);
    assert_eq!(seen.keys().collect::<Vec<_>>(), due.keys().collect::<Vec<_>>());
    setup.end().await;
}

/// Before the firing is proposed.
#[tokio::test(flavor = "multi_thread")]
async fn between_due_and_fired() {
    delayed_at("before Fire").await;
}

/// After it was applied.
#[tokio::test(flavor = "multi_thread")]
async fn between_fired_and_seen() {
    delayed_at("after Fire").await;
}

async fn receive_one(consumer: &mut Consumer) -> Delivery {
    eventually("a message is received", ELECTION, async || {
        let got = consumer.receive(1, INVISIBLE, POLL).await.map_err(|e| e.to_string())?;
        got.into_iter().next().ok_or_else(|| "nothing".to_owned())
    })
    .await
}

/// The ack is applied, and the leader dies before it responds. The retry succeeds, and the message
/// is never redelivered.
#[tokio::test(flavor = "multi_thread")]
async fn between_received_and_acked() {
    let mut setup = HeldCluster::of("after Ack", &[]).await;
    setup.cluster.topic(TOPIC, 1).await;
    let rpcs = setup.rpcs();
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    for round in 0..kills() {
        setup.arm().await;
        let number = u32::try_from(round).expect("in range");
        send(&rpcs, &message(number, MessageType::Normal)).await;
        let delivery = receive_one(&mut consumer).await;
        assert_eq!(delivery.attempt, 1);
        let acked = async {
            retry(&rpcs, async |rpc| rpc.ack(GROUP, TOPIC, vec![delivery.entry()]).await).await
        };
        let (acked, ()) = tokio::join!(acked, setup.kill());
        let code = acked.expect("a response")[0].status.as_ref().map(|status| status.code);
        assert_eq!(code, Some(v2::Code::Ok.into()));
    }
    // Wait beyond the invisible duration.
    let last = Instant::now();
    while last.elapsed() < INVISIBLE + Duration::from_secs(1) {
        if let Ok(got) = consumer.receive(BATCH, INVISIBLE, POLL).await {
            assert!(got.is_empty(), "redelivered after its ack: {got:?}");
        }
    }
    setup.end().await;
}

/// The number of copies of each message in the dead-letter queue, by id.
async fn dead_letters(setup: &HeldCluster, expected: usize) -> BTreeMap<String, usize> {
    let mut dlq_reader = setup.cluster.consumer("undertaker", "%DLQ%audit");
    let seen = receive_all(&mut dlq_reader, expected).await;
    assert_eq!(entries(&setup.cluster, "%DLQ%audit").await, expected as u64);
    seen.into_iter().map(|(id, places)| (id, places.len())).collect()
}

/// The leader dies before it responds to a dead-letter request. Each message is dead-lettered once.
#[tokio::test(flavor = "multi_thread")]
async fn between_dead_letter_and_response() {
    let mut setup = HeldCluster::of("after DeadLetter", &[]).await;
    setup.cluster.topic(TOPIC, 1).await;
    group(&setup.cluster, GROUP, false, 16).await;
    let rpcs = setup.rpcs();
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    let mut sent = BTreeMap::new();
    for round in 0..kills() {
        setup.arm().await;
        let letter = message(u32::try_from(round).expect("in range"), MessageType::Normal);
        send(&rpcs, &letter).await;
        sent.insert(id_of(&letter), 1);
        let delivery = receive_one(&mut consumer).await;
        let forwarded = async {
            retry(&rpcs, async |rpc| rpc.give_up(GROUP, TOPIC, delivery.entry()).await).await
        };
        let (forwarded, ()) = tokio::join!(forwarded, setup.kill());
        assert_eq!(forwarded.expect("a response"), i32::from(v2::Code::Ok));
    }
    assert_eq!(dead_letters(&setup, sent.len()).await, sent);
    setup.end().await;
}

/// A message's last attempt is lost with its leader, and the next leader dies while it dead-letters
/// the message. The message is dead-lettered once and not delivered again.
#[tokio::test(flavor = "multi_thread")]
async fn between_retry_and_dead_letter() {
    const LETTERS: u32 = 5;
    let mut setup = HeldCluster::of("after Pop", &[]).await;
    setup.cluster.topic(TOPIC, 1).await;
    group(&setup.cluster, GROUP, false, 1).await;
    let rpcs = setup.rpcs();
    let mut sent = BTreeMap::new();
    for number in 0..LETTERS {
        let letter = message(number, MessageType::Normal);
        send(&rpcs, &letter).await;
        sent.insert(id_of(&letter), 1);
    }
    let mut consumer = setup.cluster.consumer(GROUP, TOPIC);
    let mut attempts: BTreeMap<String, usize> = BTreeMap::new();
    // The first leader dies during the only attempt, the second during the dead-lettering.
    for _ in 0..2 {
        let receiving = async {
            let start = Instant::now();
            while start.elapsed() < INVISIBLE + 2 * POLL {
                if let Ok(got) = consumer.receive(BATCH, INVISIBLE, POLL).await {
                    got.iter().for_each(|d| *attempts.entry(d.id.clone()).or_default() += 1);
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = receiving => panic!("no leader was held"),
            () = setup.kill() => (),
        }
    }
    // The next receive dead-letters any message that is left.
    eventually("all messages are dead-lettered", 2 * ELECTION, async || {
        let got = consumer.receive(BATCH, INVISIBLE, POLL).await.map_err(|e| e.to_string())?;
        got.iter().for_each(|d| *attempts.entry(d.id.clone()).or_default() += 1);
        let request = admin::DescribeTopicRequest { topic: "%DLQ%audit".into() };
        let (leader, _) = setup.cluster.leader().await;
        let response = leader.rpc().admin().describe_topic(request).await;
        let queues = response.map_err(|e| e.to_string())?.into_inner().queues;
        let count: u64 = queues.iter().map(|q| q.max_offset).sum();
        if count == u64::from(LETTERS) { Ok(()) } else { Err(format!("{count} letters")) }
    })
    .await;
    assert_eq!(dead_letters(&setup, sent.len()).await, sent);
    assert!(attempts.values().all(|times| *times == 1), "more than the one attempt: {attempts:?}");
    setup.end().await;
}
