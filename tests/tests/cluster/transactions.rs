//! Transactions on a real cluster: official clients, leader kills and write amplification.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use jepsen::{Action, Message, Outcome};
use parking_lot::Mutex;
use proto::admin::{self, ListTransactionsRequest, ResolveTransactionRequest, Transaction};
use proto::v2::{self, MessageType, TransactionResolution};
use rand::RngExt;
use tests::cluster::{DRAIN, ELECTION};
use tests::official::{LANGUAGES, Official};
use tests::outcome::Failure;
use tests::producer::Producer;
use tests::rpc::{DEADLINE, Rpc, Telemetry};
use tests::{Cluster, Written, eventually};

use crate::calls::connect_producer;

const TOPIC: &str = "orders";
const COMMIT: TransactionResolution = TransactionResolution::Commit;
const ROLLBACK: TransactionResolution = TransactionResolution::Rollback;
const PAUSE: Duration = Duration::from_millis(20);

/// A cluster that checks open transactions after one second.
async fn start_with_fast_checks(brokers: u64, check_max: u32) -> Cluster {
    let cluster = Cluster::of(brokers)
        .set("transaction.timeout", "1s")
        .set("transaction.check_interval", "1s")
        .set("transaction.check_max", &check_max.to_string())
        .start()
        .await;
    cluster.topic_of(TOPIC, 2, MessageType::Transaction).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn every_client_commits_rolls_back_and_responds_to_checks() {
    const COUNT: usize = 16;
    let cluster = start_with_fast_checks(1, 15).await;
    let access_point = cluster.nameservers[0].address.to_string();
    let count = COUNT.to_string();
    let mut clients: Vec<Official> = Vec::new();
    for language in LANGUAGES {
        let options = [
            ("endpoints", access_point.as_str()),
            ("topic", TOPIC),
            ("prefix", language.name()),
            ("count", &count),
            ("seconds", "300"),
        ];
        let directory = cluster.scratch.path();
        clients.push(Official::start(language, "transact", directory, &options, &[], None));
    }
    let mut expected = BTreeSet::new();
    for client in &mut clients {
        client.has("decided", 1, Duration::from_secs(90)).await;
        assert!(client.of("failed").is_empty(), "{client}: {:?}", client.of("failed"));
        assert_eq!(client.of("sent").len(), COUNT, "{client}");
        assert_eq!(client.of("committed").len(), COUNT / 4, "{client}");
        assert_eq!(client.of("rolled_back").len(), COUNT / 4, "{client}");
        let checked: BTreeSet<_> = client.of("asked").into_iter().filter_map(|l| l.body).collect();
        let left = |n: &usize| n % 4 >= 2;
        let prefix = client.language.name();
        let bodies = |n: usize| format!("{prefix}-{n}");
        assert_eq!(checked, (0..COUNT).filter(left).map(bodies).collect(), "{client}");
        expected.extend((0..COUNT).filter(|n| n % 2 == 0).map(bodies));
    }
    eventually("no transaction is open", ELECTION, async || {
        let open = transactions(&cluster, false).await?;
        if open.is_empty() { Ok(()) } else { Err(format!("{open:?}")) }
    })
    .await;
    for client in &mut clients {
        client.kill().await;
    }
    let received = bodies(&cluster, "audit", expected.len()).await;
    assert_eq!(received, expected);
    assert_eq!(entries(&cluster).await, expected.len() as u64, "each is in one queue, once");
    cluster.finish().await;
}

/// Receives and acks until `count` bodies have arrived and a poll is empty.
async fn bodies(cluster: &Cluster, group: &str, count: usize) -> BTreeSet<String> {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let noted = Arc::clone(&seen);
    let identify = Arc::new(move |message: &v2::Message| {
        let body = String::from_utf8_lossy(&message.body).into_owned();
        noted.lock().insert(body);
        None
    });
    let mut consumer = cluster.consumer(group, TOPIC).identifying_by(identify);
    let start = Instant::now();
    while start.elapsed() < DRAIN {
        let found = consumer.receive(32, Duration::from_secs(30), Duration::from_secs(5)).await;
        let enough = seen.lock().len() >= count;
        match found {
            Ok(found) if found.is_empty() && enough => break,
            Ok(found) => drop(consumer.ack(&found).await),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
    let seen = seen.lock();
    seen.clone()
}

async fn entries(cluster: &Cluster) -> u64 {
    let (leader, _) = cluster.leader().await;
    let request = admin::DescribeTopicRequest { topic: TOPIC.into() };
    let response = leader.rpc().admin().describe_topic(request).await.expect("a response");
    response.into_inner().queues.iter().map(|queue| queue.max_offset - queue.min_offset).sum()
}

async fn transactions(cluster: &Cluster, parked_only: bool) -> Result<Vec<Transaction>, String> {
    let rpc = Rpc::new(cluster.nameservers[0].address);
    let request = ListTransactionsRequest { parked_only, ..Default::default() };
    let response = rpc.admin().list_transactions(request).await.map_err(|e| e.to_string())?;
    let response = response.into_inner();
    match response.error {
        None => Ok(response.transactions),
        Some(error) => Err(format!("{error:?}")),
    }
}

/// How a transaction of these tests ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plan {
    Commit,
    Rollback,
    /// In response to a transaction check. Even numbers commit.
    OnCheck,
}

/// Retries until an outcome is known, for a bounded time.
struct Retry {
    start: Instant,
    last: Option<Failure>,
}

impl Retry {
    fn new() -> Self {
        Self { start: Instant::now(), last: None }
    }

    /// Returns the result if it is known, and otherwise waits before the next attempt.
    async fn known<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        match result {
            Ok(done) => return Some(done),
            Err(Failure::Rejected { code, message }) => {
                panic!("rejected ({code}): {message}, after {:?}", self.last)
            }
            Err(failure) => self.last = Some(failure),
        }
        assert!(self.start.elapsed() < ELECTION, "no outcome in {ELECTION:?}: {:?}", self.last);
        tokio::time::sleep(PAUSE).await;
        None
    }
}

/// Producers that begin transactions, end them as planned, and respond to checks.
struct Applications {
    cluster: Arc<Cluster>,
    producer: Producer,
    /// The planned outcome of each message, recorded before it is sent.
    plans: Mutex<HashMap<Message, Plan>>,
    /// Messages whose transactions are known to have ended.
    ended: Mutex<HashSet<Message>>,
}

impl Applications {
    fn of(cluster: &Arc<Cluster>) -> Arc<Self> {
        let producer = cluster.producer(TOPIC);
        let plans = Mutex::default();
        let ended = Mutex::default();
        Arc::new(Self { cluster: Arc::clone(cluster), producer, plans, ended })
    }

    fn rpc(&self) -> Rpc {
        let points = self.cluster.access_points();
        Rpc::new(points[rand::rng().random_range(0..points.len())])
    }

    /// Sends a half message with retries, waits, and ends the transaction as planned.
    async fn transact(self: Arc<Self>, plan: Plan, wait: Duration) {
        let (number, mut message) = self.producer.next_message();
        let system = message.system_properties.as_mut().expect("system properties");
        system.message_type = MessageType::Transaction.into();
        self.plans.lock().insert(number, plan);
        // Keep the client id across retries: sends are deduplicated by client and message id.
        let id = self.rpc().client_id().to_owned();
        let mut retry = Retry::new();
        let transaction = loop {
            let rpc = Rpc::with_id(self.rpc().address(), &id);
            let sent = rpc.send(std::slice::from_ref(&message), DEADLINE).await;
            if let Some(sent) = retry.known(sent).await {
                break sent[0].transaction_id.clone();
            }
        };
        assert!(!transaction.is_empty(), "a half message has a transaction");
        tokio::time::sleep(wait).await;
        match plan {
            Plan::Commit => self.end(number, &transaction, COMMIT).await,
            Plan::Rollback => self.end(number, &transaction, ROLLBACK).await,
            Plan::OnCheck => {}
        }
    }

    /// Ends a transaction, and records a commit in the history as a send.
    async fn end(&self, message: Message, transaction: &str, verdict: TransactionResolution) {
        let began = self.cluster.ledger.now();
        let mut retry = Retry::new();
        loop {
            let ended = self.rpc().end_transaction(TOPIC, transaction, verdict).await;
            if retry.known(ended).await.is_some() {
                break;
            }
        }
        if verdict == COMMIT {
            let action = Action::Send { message, fate: Outcome::Done, offset: None };
            self.cluster.ledger.record(began, action);
        }
        self.ended.lock().insert(message);
    }

    fn verdict(&self, message: Message) -> TransactionResolution {
        let plan = self.plans.lock()[&message];
        match plan {
            Plan::Commit => COMMIT,
            Plan::OnCheck if message.0.is_multiple_of(2) => COMMIT,
            Plan::Rollback | Plan::OnCheck => ROLLBACK,
        }
    }

    /// Responds to every transaction check after a random delay.
    async fn respond(self: Arc<Self>, mut telemetry: Telemetry) {
        while let Ok(Some(command)) = telemetry.down.message().await {
            let Some(checked) = check_in(command) else { continue };
            let message = checked.message.expect("a check includes the message");
            let number = tests::body::message(&message.body).expect("a body of this test");
            let applications = Arc::clone(&self);
            tokio::spawn(async move {
                let wait = rand::rng().random_range(0..200);
                tokio::time::sleep(Duration::from_millis(wait)).await;
                let verdict = applications.verdict(number);
                applications.end(number, &checked.transaction_id, verdict).await;
            });
        }
    }
}

fn check_in(command: v2::TelemetryCommand) -> Option<v2::RecoverOrphanedTransactionCommand> {
    match command.command {
        Some(v2::telemetry_command::Command::RecoverOrphanedTransactionCommand(checked)) => {
            Some(checked)
        }
        _ => None,
    }
}

/// Kills leaders while transactions begin, end and are checked. Exactly the committed messages are
/// delivered, and each is stored once.
#[tokio::test(flavor = "multi_thread")]
async fn transaction_outcomes_survive_leader_kills() {
    const ROUNDS: usize = 5;
    const EACH: usize = 24;
    let cluster = Arc::new(start_with_fast_checks(3, 1_000).await);
    let applications = Applications::of(&cluster);
    let responder =
        tokio::spawn(Arc::clone(&applications).respond(connect_producer(&cluster, TOPIC).await));
    let mut clients = tokio::task::JoinSet::new();
    for round in 0..ROUNDS {
        for n in 0..EACH {
            let plan = [Plan::Commit, Plan::Rollback, Plan::OnCheck][n % 3];
            let wait = Duration::from_millis(rand::rng().random_range(0..600));
            clients.spawn(Arc::clone(&applications).transact(plan, wait));
        }
        // The kill falls before a commit, before its response, or during a check.
        let moment = rand::rng().random_range(0..1_500);
        tokio::time::sleep(Duration::from_millis(moment)).await;
        let (leader, status) = cluster.leader().await;
        eprintln!("round {round}: killed {leader:?} after {moment} ms");
        leader.kill();
        cluster.leader_after(status.term).await;
        leader.start();
    }
    clients.join_all().await;
    eventually("every transaction has ended", DRAIN, async || {
        let open = transactions(&cluster, false).await?;
        if open.is_empty() { Ok(()) } else { Err(format!("{} are open: {open:?}", open.len())) }
    })
    .await;
    eventually("every resolution is confirmed", ELECTION, async || {
        let ended = applications.ended.lock().len();
        if ended == ROUNDS * EACH { Ok(()) } else { Err(format!("{ended} ended")) }
    })
    .await;
    responder.abort();
    let _ = responder.await;
    drop(applications);
    for group in ["audit", "billing"] {
        cluster.consumer(group, TOPIC).receives_everything(DRAIN).await;
    }
    let verdict = cluster.ledger.must_hold(&["audit", "billing"]);
    assert!(verdict.acknowledged >= 5 * EACH as u64 / 3, "{verdict}");
    assert_eq!(entries(&cluster).await, verdict.acknowledged, "each commit is one entry");
    let cluster = Arc::into_inner(cluster).expect("no other reference");
    cluster.finish().await;
}

/// The check count survives a failover. After its last check an unresolved transaction is parked,
/// and stays invisible until an administrator resolves it.
#[tokio::test(flavor = "multi_thread")]
async fn unresolved_transaction_is_parked_after_its_last_check() {
    const MAX_CHECKS: u32 = 4;
    let cluster = start_with_fast_checks(3, MAX_CHECKS).await;
    let mut unresponsive = connect_producer(&cluster, TOPIC).await;
    let producer = cluster.producer(TOPIC);
    let mut ids = Vec::new();
    let rpc = Rpc::new(cluster.nameservers[0].address);
    let mut begun = Vec::new();
    for _ in 0..2 {
        let (number, mut message) = producer.next_message();
        let system = message.system_properties.as_mut().expect("system properties");
        system.message_type = MessageType::Transaction.into();
        let sent = rpc.send(&[message], DEADLINE).await.expect("stored");
        ids.push(sent[0].transaction_id.clone());
        begun.push(number);
    }
    let counted = |least: u32| {
        let cluster = &cluster;
        async move || {
            let open = transactions(cluster, false).await?;
            let checks: Vec<u32> = open.iter().map(|t| t.checks).collect();
            let enough = checks.len() == 2 && checks.iter().all(|checks| *checks >= least);
            if enough { Ok(checks) } else { Err(format!("{checks:?}")) }
        }
    };
    let before = eventually("checks are recorded", ELECTION, counted(2)).await;
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    let after = eventually("the new leader has the check counts", ELECTION, counted(2)).await;
    assert!(before.iter().zip(&after).all(|(before, after)| before <= after));
    leader.start();

    let parked = eventually("both are parked", ELECTION, async || {
        let parked = transactions(&cluster, true).await?;
        if parked.len() == 2 { Ok(parked) } else { Err(format!("{parked:?}")) }
    })
    .await;
    assert!(parked.iter().all(|t| t.checks == MAX_CHECKS), "{parked:?}");
    let mut checked = 0;
    while let Ok(Ok(Some(command))) =
        tokio::time::timeout(Duration::from_millis(100), unresponsive.down.message()).await
    {
        checked += u32::from(check_in(command).is_some());
    }
    // A check whose record was lost with the leader is repeated, at most once.
    assert!((2 * MAX_CHECKS..=2 * MAX_CHECKS + 2).contains(&checked), "{checked} checks");
    assert_eq!(entries(&cluster).await, 0, "parked messages are invisible");

    let late = rpc.end_transaction(TOPIC, &ids[0], COMMIT).await.expect_err("it is parked");
    assert_eq!(late.code(), i32::from(v2::Code::InvalidTransactionId));
    for (id, commit) in ids.iter().zip([true, false]) {
        let request = ResolveTransactionRequest { transaction_id: id.clone(), commit };
        let response = rpc.admin().resolve_transaction(request).await.expect("a response");
        assert_eq!(response.into_inner().error, None);
    }
    let action = Action::Send { message: begun[0], fate: Outcome::Done, offset: None };
    cluster.ledger.record(cluster.ledger.now(), action);
    let verdict = cluster.finish_with_everything_received(TOPIC, &["audit"]).await;
    assert_eq!((verdict.acknowledged, verdict.received), (1, 1), "{verdict}");
}

/// A commit adds a few bytes, and does not copy the body.
#[tokio::test(flavor = "multi_thread")]
async fn a_committed_body_is_written_once() {
    const BODY: usize = 64 << 10;
    const COUNT: usize = 600;
    let cluster = Cluster::of(tests::scaled(1, 3)).alone().start().await;
    cluster.topic_of(TOPIC, 4, MessageType::Transaction).await;
    let producer = cluster.producer(TOPIC).with_bodies_of(BODY);
    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let written = Written::by(&cluster).await;
    let left = AtomicU32::new(u32::try_from(COUNT).expect("in range"));
    let commit_sequentially = async || {
        while left.try_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok() {
            let (_, mut message) = producer.next_message();
            let system = message.system_properties.as_mut().expect("system properties");
            system.message_type = MessageType::Transaction.into();
            let sent = rpc.send(&[message], 10 * DEADLINE).await.expect("stored");
            let id = &sent[0].transaction_id;
            rpc.end_transaction(TOPIC, id, COMMIT).await.expect("committed");
        }
    };
    futures::future::join_all((0..8).map(|_| commit_sequentially())).await;
    assert_eq!(entries(&cluster).await, COUNT as u64);
    written.holds_each_body_once("64 KiB, committed", (COUNT * BODY) as u64).await;
    cluster.finish().await;
}
