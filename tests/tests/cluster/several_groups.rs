//! A topic in two broker groups, while one of them is down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use jepsen::{Anomaly, Message, Outcome};
use parking_lot::{Mutex, MutexGuard};
use proto::{admin, v2};
use tests::cluster::{DRAIN, ELECTION};
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc};
use tests::scale::time_limit;
use tests::{Cluster, Failure, eventually, puller};

use crate::calls::{any_queue, attempt_request, key_of};
use crate::delivery;

const TOPIC: &str = "orders";
const AUDIT: &str = "audit";
const MESSAGE_GROUPS: u32 = 8;
const SENDERS: usize = 4;
const INVISIBLE: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

/// Sends and deliveries, by message group.
#[derive(Default)]
struct OrderChecker {
    /// The number of acknowledged sends, which is also the next sequence number.
    sent: BTreeMap<u32, u32>,
    /// Failed sends, with their message group.
    failures: Vec<(u32, Failure)>,
    /// The broker group that delivered each message group.
    brokers: BTreeMap<u32, String>,
    /// Messages for which an ack was sent.
    acked_numbers: BTreeMap<u32, BTreeSet<u32>>,
}

impl OrderChecker {
    /// Asserts that each message group is in order and stays in one broker group.
    fn deliver(&mut self, batch: &[v2::Message]) {
        let mut before = BTreeSet::new();
        for message in batch {
            let (group, number) = key_of(&message.body);
            // An idle poll may be served by another broker group than the requested one.
            let system = message.system_properties.as_ref().expect("system properties");
            let handle: proto::ReceiptHandle = system.receipt_handle().parse().expect("a handle");
            let broker = handle.broker.as_str();
            let first = self.brokers.entry(group).or_insert_with(|| broker.to_owned());
            assert_eq!(first, broker, "message group {group} has moved");
            let acked_numbers = self.acked_numbers.entry(group).or_default();
            let missing =
                (0..number).find(|n| !acked_numbers.contains(n) && !before.contains(&(group, *n)));
            assert_eq!(missing, None, "{group}-{number} overtook it");
            before.insert((group, number));
        }
    }

    fn acknowledged(&self, group: u32) -> u32 {
        self.sent.get(&group).copied().unwrap_or(0)
    }

    fn consumed(&self, group: u32) -> usize {
        self.acked_numbers.get(&group).map_or(0, BTreeSet::len)
    }

    fn of(&self, broker: &str) -> Vec<u32> {
        let here = self.brokers.iter().filter(|(_, name)| *name == broker);
        here.map(|(group, _)| *group).collect()
    }
}

#[derive(Default)]
struct Workload {
    checker: Mutex<OrderChecker>,
    stop: AtomicBool,
    finished: AtomicBool,
}

impl Workload {
    fn checker(&self) -> MutexGuard<'_, OrderChecker> {
        self.checker.lock()
    }
}

/// Sends the messages of one message group in order, retrying over the access points.
async fn produce(rpcs: Vec<Rpc>, workload: Arc<Workload>, group: u32) {
    let mut at = 0;
    for number in 0.. {
        let id = Message::new(1000 + group, number);
        let mut message = normal_message(TOPIC, id, format!("{group}-{number}").into());
        let system = message.system_properties.as_mut().expect("system properties");
        system.message_type = v2::MessageType::Fifo.into();
        system.message_group = Some(format!("group-{group}"));
        loop {
            if workload.stop.load(Ordering::Relaxed) {
                return;
            }
            let rpc: &Rpc = &rpcs[at % rpcs.len()];
            match rpc.send(std::slice::from_ref(&message), DEADLINE).await {
                Ok(_) => break,
                Err(failure) => {
                    workload.checker().failures.push((group, failure));
                    at += 1;
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        workload.checker().sent.insert(group, number + 1);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Consumes in order from one broker group.
async fn consume(rpcs: Vec<Rpc>, workload: Arc<Workload>, broker: String) {
    let mut at = 0;
    let mut calls = 0;
    while !workload.finished.load(Ordering::Relaxed) {
        let rpc = &rpcs[at % rpcs.len()];
        let attempt = format!("{}-{calls}", rpc.client_id());
        let Ok(batch) = receive(rpc, &broker, &attempt).await else {
            at += 1;
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        calls += 1;
        workload.checker().deliver(&batch);
        for message in &batch {
            let (group, number) = key_of(&message.body);
            workload.checker().acked_numbers.entry(group).or_default().insert(number);
            while !acked(&rpcs[at % rpcs.len()], message).await {
                at += 1;
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

async fn receive(rpc: &Rpc, broker: &str, attempt: &str) -> Result<Vec<v2::Message>, Failure> {
    let request = attempt_request(AUDIT, any_queue(TOPIC, broker), INVISIBLE, attempt);
    rpc.receive(request, POLL).await
}

/// Whether the ack has a final outcome: accepted, or too late so that the message is redelivered.
async fn acked(rpc: &Rpc, message: &v2::Message) -> bool {
    let entry = delivery::entry(message);
    let codes = [v2::Code::Ok, v2::Code::InvalidReceiptHandle].map(i32::from);
    rpc.ack(AUDIT, TOPIC, vec![entry])
        .await
        .is_ok_and(|entries| codes.contains(&entries[0].status.as_ref().map_or(0, |s| s.code)))
}

/// Waits until each of these message groups has `more` further acknowledged sends.
async fn wait_for_sends(workload: &Workload, groups: &[u32], more: u32) {
    let before: Vec<_> =
        groups.iter().map(|group| workload.checker().acknowledged(*group)).collect();
    eventually("sends of these message groups continue", ELECTION, async || {
        let behind: Vec<_> = (groups.iter().zip(&before))
            .filter(|(group, before)| workload.checker().acknowledged(**group) < **before + more)
            .collect();
        if behind.is_empty() { Ok(()) } else { Err(format!("{behind:?} are behind")) }
    })
    .await;
}

fn is_not_applied(failure: &Failure) -> bool {
    matches!(failure, Failure::NotDone { .. })
}

/// Message groups never move. While a broker group has no leader, sends to its message groups fail
/// as retryable and all others succeed. A NameServer restart has no effect on this.
#[tokio::test(flavor = "multi_thread")]
async fn order_holds_while_a_leader_or_a_broker_group_is_down() {
    let cluster = Cluster::of(3).groups(2).start().await;
    cluster.topic_of(TOPIC, 2, v2::MessageType::Fifo).await;
    delivery::group(&cluster, AUDIT, true, 17).await;
    let workload = Arc::new(Workload::default());
    let rpcs = |name: &str| -> Vec<Rpc> {
        // With every access point available, a killed broker costs a client one attempt at most.
        cluster.access_points().into_iter().map(|a| Rpc::with_id(a, name)).collect()
    };
    let mut producers = tokio::task::JoinSet::new();
    for group in 0..MESSAGE_GROUPS {
        producers.spawn(produce(rpcs(&format!("producer-{group}")), Arc::clone(&workload), group));
    }
    let mut consumers = tokio::task::JoinSet::new();
    for group in &cluster.groups {
        let id = format!("consumer-{}", group.name);
        consumers.spawn(consume(rpcs(&id), Arc::clone(&workload), group.name.clone()));
    }
    let all: Vec<u32> = (0..MESSAGE_GROUPS).collect();
    wait_for_sends(&workload, &all, 5).await;
    eventually("every message group was seen", ELECTION, async || {
        let seen = workload.checker().brokers.len();
        if seen == all.len() { Ok(()) } else { Err(format!("{seen}")) }
    })
    .await;
    let of_a = workload.checker().of("broker-a");
    let of_b = workload.checker().of("broker-b");
    assert!(!of_a.is_empty() && !of_b.is_empty(), "both groups have some: {of_a:?}, {of_b:?}");

    let (old, status) = cluster.groups[0].leader().await;
    old.kill();
    wait_for_sends(&workload, &of_b, 5).await;
    cluster.groups[0].leader_after(status.term).await;
    wait_for_sends(&workload, &all, 5).await;
    old.start();

    cluster.groups[1].kill();
    // Sends that were in flight at the kill may have been stored.
    tokio::time::sleep(DEADLINE).await;
    workload.checker().failures.clear();
    let stuck: Vec<_> = of_b.iter().map(|group| workload.checker().acknowledged(*group)).collect();
    wait_for_sends(&workload, &of_a, 20).await;
    cluster.nameservers[0].restart();
    wait_for_sends(&workload, &of_a, 40).await;
    // Each of these sends waits for a leader until its deadline.
    eventually("sends to the dead group fail", 2 * DEADLINE + ELECTION, async || {
        let checker = workload.checker();
        let tried = |group: &u32| {
            let failed = |(of, failure): &(u32, Failure)| of == group && is_not_applied(failure);
            checker.failures.iter().any(failed)
        };
        let waiting: Vec<_> = of_b.iter().filter(|group| !tried(group)).collect();
        if waiting.is_empty() { Ok(()) } else { Err(format!("{waiting:?} have not failed")) }
    })
    .await;
    let still: Vec<_> = of_b.iter().map(|group| workload.checker().acknowledged(*group)).collect();
    assert_eq!(still, stuck, "no message group moved");
    let failures = std::mem::take(&mut workload.checker().failures);
    let unexpected: Vec<_> = failures
        .iter()
        .filter(|(group, failure)| !of_b.contains(group) || !is_not_applied(failure))
        // A request in flight at a killed NameServer gets no response.
        .filter(|(_, failure)| failure.code() >= 0)
        .collect();
    assert!(unexpected.is_empty(), "unexpected failures: {unexpected:?}");

    cluster.groups[1].start();
    cluster.groups[1].leader().await;
    wait_for_sends(&workload, &all, 10).await;
    workload.stop.store(true, Ordering::Relaxed);
    producers.join_all().await;
    eventually("everything is consumed", DRAIN, async || {
        while let Some(ended) = consumers.try_join_next() {
            ended.expect("the consumer succeeds");
        }
        let checker = workload.checker();
        let missing: Vec<_> = all
            .iter()
            .map(|group| (*group, checker.acknowledged(*group) as usize, checker.consumed(*group)))
            .filter(|(_, sent, consumed)| consumed < sent)
            .collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("{missing:?}")) }
    })
    .await;
    workload.finished.store(true, Ordering::Relaxed);
    while let Some(ended) = consumers.join_next().await {
        ended.expect("the consumer succeeds");
    }
    cluster.finish().await;
}

async fn share(rpc: &Rpc) -> Result<BTreeSet<(String, i32)>, String> {
    let assignments = rpc.query_assignment(TOPIC, AUDIT).await.map_err(|e| format!("{e:?}"))?;
    let queue = |queue: v2::MessageQueue| (queue.broker.unwrap_or_default().name, queue.id);
    Ok(assignments.into_iter().filter_map(|a| a.message_queue).map(queue).collect())
}

/// A join or a leave changes the assignment within a second, also while the broker group that
/// usually computes it is down.
#[tokio::test(flavor = "multi_thread")]
async fn queues_of_all_broker_groups_are_assigned_to_pull_consumers() {
    const REBALANCE: Duration = Duration::from_secs(1);
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 2).await;
    let point = cluster.nameservers[0].address;
    let first = Rpc::with_id(point, "a");
    let second = Rpc::with_id(point, "b");
    let queues = |names: &[&str]| -> BTreeSet<(String, i32)> {
        names.iter().flat_map(|name| (0..2).map(|id| ((*name).to_owned(), id))).collect()
    };
    let all = queues(&["broker-a", "broker-b"]);
    let is = |wanted: &BTreeSet<_>, found: BTreeSet<_>| {
        if found == *wanted { Ok(()) } else { Err(format!("{found:?}")) }
    };
    let _stream = first.telemetry(puller(AUDIT, &[TOPIC.to_owned()])).await.expect("settings");
    eventually("one member has all", ELECTION, async || is(&all, share(&first).await?)).await;
    let other = second.telemetry(puller(AUDIT, &[TOPIC.to_owned()])).await.expect("settings");
    eventually("each member has half of the queues", time_limit(REBALANCE), async || {
        is(&queues(&["broker-a"]), share(&first).await?)?;
        is(&queues(&["broker-b"]), share(&second).await?)
    })
    .await;
    cluster.groups[0].kill();
    let start = Instant::now();
    is(&queues(&["broker-b"]), share(&second).await.expect("another leader responds"))
        .expect("a half");
    tests::assert_timing!(start.elapsed() < REBALANCE, "{:?}", start.elapsed());
    drop(other);
    second.notify_client_termination(Some(AUDIT)).await.expect("a response");
    eventually("the remaining member has all queues", time_limit(3 * REBALANCE), async || {
        is(&all, share(&first).await?)
    })
    .await;
    cluster.groups[0].start();
    cluster.groups[0].leader().await;
    eventually("no change", time_limit(REBALANCE), async || is(&all, share(&first).await?)).await;
    cluster.finish().await;
}

struct Gap {
    last: Instant,
    longest: Duration,
}

impl Gap {
    fn sent(&mut self) {
        self.longest = self.longest.max(self.last.elapsed());
        self.last = Instant::now();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_that_is_repeated_at_every_replica_is_stored_once() {
    const MESSAGES: u32 = 16;
    let cluster = Cluster::of(3).groups(2).start().await;
    cluster.topic(TOPIC, 1).await;
    let stored = async || {
        let request = admin::DescribeTopicRequest { topic: TOPIC.into() };
        let response =
            Rpc::new(cluster.nameservers[0].address).admin().describe_topic(request).await;
        let queues = response.expect("a response").into_inner().queues;
        queues.iter().map(|queue| queue.max_offset).sum::<u64>()
    };
    // A replica may learn late of the other broker group.
    let mut sender = 1000;
    eventually("no message is stored twice", ELECTION, async || {
        sender += 1;
        let before = stored().await;
        for node in cluster.groups.iter().flat_map(|group| &group.nodes) {
            let rpc = node.rpc().beside("producer");
            for number in 0..MESSAGES {
                let message = normal_message(TOPIC, Message::new(sender, number), "body".into());
                rpc.send(&[message], DEADLINE).await.map_err(|failure| failure.to_string())?;
            }
        }
        let added = stored().await - before;
        (added == u64::from(MESSAGES))
            .then_some(())
            .ok_or(format!("{added} of {MESSAGES} messages"))
    })
    .await;
    cluster.finish().await;
}

/// Unordered messages go to any available broker group. A dead group causes only a short gap, keeps
/// its queues in the route, and gets messages again as soon as it is back.
#[tokio::test(flavor = "multi_thread")]
async fn unordered_traffic_continues_while_a_broker_group_is_down() {
    let cluster = Cluster::of(1).groups(2).alone().start().await;
    cluster.topic(TOPIC, 4).await;
    let access = [cluster.nameservers[0].address];
    let producer = tests::Producer::new(&access, TOPIC, &cluster.ledger);
    let gap = Arc::new(Mutex::new(Gap { last: Instant::now(), longest: Duration::ZERO }));
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let mut senders = tokio::task::JoinSet::new();
    let mut more_senders = || {
        for _ in 0..SENDERS {
            let producer = producer.clone();
            let gap = Arc::clone(&gap);
            let stopped = stopped.clone();
            senders.spawn(async move {
                while !*stopped.borrow() {
                    let fate = producer.send_one().await;
                    assert_eq!(fate, Outcome::Done, "every send succeeds after retries");
                    gap.lock().sent();
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            });
        }
    };
    more_senders();
    let mut reader = tests::Consumer::new(&access, "reader", TOPIC, &cluster.ledger);
    let reading = tokio::spawn({
        let stopped = stopped.clone();
        async move { reader.consume_until(stopped).await }
    });
    let longest = || {
        let mut gap = gap.lock();
        std::mem::take(&mut gap.longest)
    };
    let sent = || cluster.ledger.acknowledged();
    let more = async |count: usize| {
        let before = sent();
        eventually("sends continue", ELECTION, async || {
            let more = sent() - before;
            if more >= count { Ok(()) } else { Err(format!("{more} of {count}")) }
        })
        .await;
    };
    let share = async |broker: &str| {
        let response = Rpc::new(access[0])
            .admin()
            .describe_topic(admin::DescribeTopicRequest { topic: TOPIC.into() })
            .await
            .expect("a response")
            .into_inner();
        let queues = response.queues.iter().filter(|queue| queue.broker_name == broker);
        queues.map(|queue| queue.max_offset).sum::<u64>()
    };
    more(200).await;
    assert!(share("broker-a").await > 0 && share("broker-b").await > 0, "both have a share");

    longest();
    cluster.groups[1].kill();
    // All senders may be stuck on a send to the dead group, which alone knows its outcome.
    more_senders();
    more(200).await;
    let received = cluster.ledger.received("reader");
    more(200).await;
    let kill_gap = longest();
    let route = cluster.nameservers[0].rpc().query_route(TOPIC).await.expect("a route");
    assert_eq!(route.len(), 8, "the dead group's queues stay in the route");
    eventually("the rest is received meanwhile", ELECTION, async || {
        let more = cluster.ledger.received("reader") - received;
        if more >= 100 { Ok(()) } else { Err(format!("{more}")) }
    })
    .await;
    tests::assert_timing!(
        kill_gap < Duration::from_secs(1),
        "no send for {kill_gap:?} when a group was killed"
    );
    cluster.groups[1].start();
    cluster.groups[1].leader().await;
    let before = share("broker-b").await;
    eventually("it has its share again", ELECTION, async || {
        let more = share("broker-b").await - before;
        if more > 20 { Ok(()) } else { Err(format!("{more} messages")) }
    })
    .await;

    longest();
    cluster.groups[1].nodes[0].pause();
    more(200).await;
    let pause_gap = longest();
    cluster.groups[1].nodes[0].resume();
    more(50).await;
    eprintln!("longest write gap: {kill_gap:?} after a kill, {pause_gap:?} after a pause");
    // Some senders wait for the paused node, but never all of them for long.
    tests::assert_timing!(
        pause_gap < Duration::from_secs(4),
        "no send for {pause_gap:?} when a group was paused"
    );
    stop.send(true).expect("the tasks are running");
    senders.join_all().await;
    reading.await.expect("the reader succeeds");
    cluster.consumer("reader", TOPIC).receives_everything(DRAIN).await;
    let verdict = cluster.ledger.verdict(&["reader"]);
    eprintln!("{verdict}");
    // Deduplication is per broker group: a send in flight at a fault may be stored there and, when
    // retried, in the other group. That is at most one message per sender and fault, and the second
    // fault has twice as many senders.
    let twice: BTreeSet<_> = verdict.anomalies.iter().map(sent_twice).collect();
    assert!(twice.len() <= 3 * SENDERS, "{verdict}");
    cluster.finish().await;
}

/// The message of an anomaly that a copy in each broker group explains. Panics on any other.
fn sent_twice(anomaly: &Anomaly) -> Message {
    match anomaly {
        Anomaly::StoredTwice { message, .. }
        | Anomaly::Misplaced { message, .. }
        | Anomaly::Resurrected { message, .. } => *message,
        other => panic!("{other}"),
    }
}
