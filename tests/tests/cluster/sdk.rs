//! The SDK against a group of three brokers, across leader kills.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::{admin, v2};
use raftmq_client::{
    ClientConfig, ConsumeResult, FilterExpression, InitialOffset, MemoryOffsets, Message,
    MessageQueue, Producer, PullConsumer, PushConsumer, QueueSelector, Resolution, SimpleConsumer,
    StartFrom,
};
use tests::cluster::{DRAIN, ELECTION};
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually, throughout};

use crate::calls::text;

const SENDS: usize = 3000;
const INVISIBLE: Duration = Duration::from_secs(30);

fn config(cluster: &Cluster) -> ClientConfig {
    let all: Vec<String> = cluster.access_points().iter().map(ToString::to_string).collect();
    ClientConfig::new(&all.join(";")).expect("addresses")
}

/// [`eventually`] for any error type.
async fn wait<T, E: Debug>(
    goal: &str,
    bound: Duration,
    condition: impl AsyncFn() -> Result<T, E>,
) -> T {
    eventually(goal, bound, async || condition().await.map_err(|error| format!("{error:?}"))).await
}

/// The bodies that a listener received, with their delivery counts.
#[derive(Clone, Default)]
struct Received(Arc<Mutex<BTreeMap<String, u32>>>);

impl Received {
    fn add(&self, text: String) {
        *self.0.lock().entry(text).or_default() += 1;
    }

    fn texts(&self) -> BTreeSet<String> {
        self.0.lock().keys().cloned().collect()
    }

    fn deliveries(&self) -> u32 {
        self.0.lock().values().sum()
    }
}

async fn listen(cluster: &Cluster, group: &str, topic: &str) -> (PushConsumer, Received) {
    let got = Received::default();
    let add = got.clone();
    let consumer = PushConsumer::builder(config(cluster), group)
        .subscribe(topic, "*")
        .listen(move |message| {
            add.add(text(&message));
            async { ConsumeResult::Success }
        })
        .await
        .expect("it starts");
    (consumer, got)
}

/// Consumes the `count` messages of `orders`, and returns the queue of each body.
async fn queues_by_body(cluster: &Cluster, count: usize) -> BTreeMap<String, MessageQueue> {
    let queues: Arc<Mutex<BTreeMap<String, MessageQueue>>> = Arc::default();
    let add = Arc::clone(&queues);
    let consumer = PushConsumer::builder(config(cluster), "places").subscribe("orders", "*");
    let listening = consumer.listen(move |message| {
        add.lock().insert(text(&message), message.queue().clone());
        async { ConsumeResult::Success }
    });
    let consumer = listening.await.expect("it starts");
    eventually("everything arrives", DRAIN, async || match queues.lock().len() {
        received_count if received_count == count => Ok(()),
        received_count => Err(format!("{received_count} of {count}")),
    })
    .await;
    assert!(consumer.close().await);
    let queues = queues.lock();
    queues.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn latency_fault_tolerance_avoids_a_slow_broker_group() {
    /// Above RocketMQ's threshold for slow, and below every timeout.
    const SLOW: Duration = Duration::from_millis(800);
    const NEXT: usize = 20;
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("orders", 2).await;
    let slow = &cluster.groups[1].nodes[0];
    for avoids_slow in [false, true] {
        let producer = Producer::builder(config(&cluster)).topic("orders");
        let producer =
            producer.latency_fault_tolerance(avoids_slow).build().await.expect("it starts");
        let send = async |body: String| {
            producer.send(Message::new("orders", body)).await.expect("stored");
        };
        slow.pause();
        let resume = async {
            tokio::time::sleep(SLOW).await;
            slow.resume();
        };
        // One send per queue, since queues are chosen round-robin.
        let sends =
            futures::future::join_all((0..4).map(|n| send(format!("meanwhile {avoids_slow} {n}"))));
        tokio::join!(sends, resume);
        for n in 0..NEXT {
            send(format!("next {avoids_slow} {n}")).await;
        }
        producer.close().await;
    }
    let queues = queues_by_body(&cluster, 2 * (4 + NEXT)).await;
    let brokers = |prefix: &str| -> BTreeSet<String> {
        let of = queues.iter().filter(|(body, _)| body.starts_with(prefix));
        of.map(|(_, queue)| queue.broker_name().to_owned()).collect()
    };
    assert_eq!(brokers("meanwhile true").len(), 2, "both groups got sends");
    assert_eq!(brokers("next false").len(), 2, "without the option both stay in use");
    assert_eq!(brokers("next true"), ["broker-a".to_owned()].into());
    cluster.finish().await;
}

/// The queue of a key does not depend on how the message is sent.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_has_one_queue_among_those_of_all_groups() {
    const KEYS: usize = 16;
    const EACH: usize = 4;
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("orders", 2).await;
    for streamed in [true, false] {
        let producer = Producer::builder(config(&cluster)).topic("orders").streamed(streamed);
        let producer = producer.build().await.expect("it starts");
        for n in 0..KEYS * EACH {
            let key = (n % KEYS).to_string();
            let message = Message::new("orders", format!("{key} {n} {streamed}"));
            producer.send_to(message, &QueueSelector::hash(key)).await.expect("stored");
        }
        producer.close().await;
    }
    let mut queues: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (body, queue) in queues_by_body(&cluster, 2 * KEYS * EACH).await {
        let key = body.split(' ').next().expect("a key").to_owned();
        queues.entry(key).or_default().insert(queue.to_string());
    }
    assert!(queues.values().all(|queues| queues.len() == 1), "{queues:?}");
    let used: BTreeSet<_> = queues.values().flatten().collect();
    assert_eq!(used.len(), 4, "keys are spread over all queues");
    cluster.finish().await;
}

/// No awaited or submitted send fails, all are delivered, and none is redelivered after its ack.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_lost_when_the_leader_dies() {
    let cluster = Cluster::of(3).nameservers(2).start().await;
    cluster.topic("orders", 8).await;
    let producer =
        Producer::builder(config(&cluster)).topic("orders").build().await.expect("it starts");
    let (consumer, got) = listen(&cluster, "billing", "orders").await;

    let submitting = {
        let producer = producer.clone();
        tokio::spawn(async move {
            let mut pending = Vec::new();
            for n in 0..SENDS {
                let message = Message::new("orders", format!("submitted-{n}"));
                pending.push(producer.submit(message).await.expect("submitted"));
                if n % 50 == 0 {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
            for future in pending {
                future.await.expect("stored after retries");
            }
        })
    };
    let awaiting = {
        let producer = producer.clone();
        tokio::spawn(async move {
            let mut gap = Duration::ZERO;
            let mut last = Instant::now();
            for n in 0..SENDS / 10 {
                let message = Message::new("orders", format!("awaited-{n}"));
                producer.send(message).await.expect("stored after retries");
                gap = gap.max(last.elapsed());
                last = Instant::now();
                tokio::time::sleep(Duration::from_millis(4)).await;
            }
            gap
        })
    };
    wait("a quarter arrived", DRAIN, async || {
        let count = got.texts().len();
        if count > SENDS / 4 { Ok(()) } else { Err(count) }
    })
    .await;
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    submitting.await.expect("no send failed");
    let gap = awaiting.await.expect("no send failed");
    eprintln!("the longest gap between two awaited sends: {gap:?}");

    let expected: BTreeSet<String> = (0..SENDS)
        .map(|n| format!("submitted-{n}"))
        .chain((0..SENDS / 10).map(|n| format!("awaited-{n}")))
        .collect();
    wait("everything arrived", DRAIN, async || {
        let missing = expected.difference(&got.texts()).count();
        if missing == 0 { Ok(()) } else { Err(missing) }
    })
    .await;
    assert_eq!(got.texts(), expected, "unexpected messages");
    let deliveries = usize::try_from(got.deliveries()).expect("in range");
    eprintln!("{} deliveries of {} messages", deliveries, expected.len());
    producer.close().await;
    assert!(consumer.close().await, "no acknowledgement is lost");
    wait("no message is in flight", ELECTION, async || match cluster.in_flight("billing").await {
        Some(0) => Ok(()),
        other => Err(other),
    })
    .await;

    // Acked messages are not redelivered to a new member.
    let (late, again) = listen(&cluster, "billing", "orders").await;
    throughout("nothing is redelivered", Duration::from_secs(2), async || {
        match again.deliveries() {
            0 => Ok(()),
            _ => Err(format!("{:?}", again.texts())),
        }
    })
    .await;
    late.close().await;
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn message_order_survives_a_leader_kill() {
    const GROUPS: usize = 10;
    const EACH: usize = 60;
    let cluster = Cluster::of(3).start().await;
    cluster.topic_of("steps", 4, v2::MessageType::Fifo).await;
    let config_of_group =
        admin::GroupConfig { group: "clerk".to_owned(), fifo: true, ..Default::default() };
    let (leader, status) = cluster.leader().await;
    cluster.consumer_group(config_of_group).await;

    let producer =
        Producer::builder(config(&cluster)).topic("steps").build().await.expect("it starts");
    let seen: Arc<Mutex<BTreeMap<String, Vec<usize>>>> = Arc::default();
    let recorder = Arc::clone(&seen);
    let consumer = PushConsumer::builder(config(&cluster), "clerk")
        .subscribe("steps", "*")
        .listen(move |message| {
            let group = message.message_group().expect("it is ordered").to_owned();
            let step = text(&message).parse().expect("a number");
            let mut seen = recorder.lock();
            let steps = seen.entry(group).or_default();
            // Duplicates are allowed, reordering is not.
            if !steps.contains(&step) {
                steps.push(step);
            }
            async { ConsumeResult::Success }
        })
        .await
        .expect("it starts");
    let mut pending = Vec::new();
    for step in 0..EACH {
        for group in 0..GROUPS {
            let message =
                Message::new("steps", step.to_string()).message_group(format!("order-{group}"));
            pending.push(producer.submit(message).await.expect("submitted"));
        }
        if step == EACH / 2 {
            leader.kill();
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for future in pending {
        future.await.expect("stored after retries");
    }
    cluster.leader_after(status.term).await;
    wait("every step is done", DRAIN, async || {
        let seen = seen.lock();
        let count: usize = seen.values().map(Vec::len).sum();
        if count == GROUPS * EACH { Ok(()) } else { Err(count) }
    })
    .await;
    for (group, steps) in &*seen.lock() {
        assert!(steps.is_sorted(), "{group}: {steps:?}");
    }
    assert!(consumer.close().await);
    leader.start();
    cluster.finish().await;
}

/// Delayed messages are never early, and recalled ones are never delivered. Commits become visible,
/// rollbacks do not, and the checker resolves open transactions.
#[tokio::test(flavor = "multi_thread")]
async fn delays_and_transactions_survive_a_leader_kill() {
    /// The clocks skip this much of the delay, so the recall is in time however long it takes.
    const SKIPPED: Duration = Duration::from_hours(1);
    let cluster = Cluster::of(3).set("transaction.timeout", "1s").lay_out().await;
    let clocks: Vec<_> = cluster.nodes.iter().map(|node| WallClock::of(node)).collect();
    cluster.heal();
    cluster.topic_of("later", 2, v2::MessageType::Delay).await;
    cluster.topic_of("transfers", 2, v2::MessageType::Transaction).await;
    let producer = Producer::builder(config(&cluster))
        .topic("later")
        .topic("transfers")
        .checker(|message| async move {
            if &message.body()[..] == b"open, done" {
                Resolution::Commit
            } else {
                Resolution::Rollback
            }
        })
        .build()
        .await
        .expect("it starts");

    let due = Duration::from_secs(4);
    let sent = Instant::now();
    let delayed = async |body: &'static str| {
        let message = Message::new("later", body).deliver_after(SKIPPED + due);
        producer.send(message).await.expect("stored")
    };
    let keep = delayed("keep").await;
    let drop = delayed("drop").await;
    assert!(keep.recall_handle().is_some());
    let half = async |body: &'static str| {
        producer.send_transactional(Message::new("transfers", body)).await.expect("stored")
    };
    let commit = half("commit").await;
    let rollback = half("rollback").await;
    // These stay open until a transaction check.
    let _open = (half("open, done").await, half("open, undone").await);

    let (leader, status) = cluster.leader().await;
    leader.kill();
    let handle = drop.recall_handle().expect("it is delayed");
    let recalled =
        wait("a definite outcome", ELECTION, async || producer.recall("later", handle).await).await;
    assert_eq!(recalled, drop.message_id());
    wait("committed", ELECTION, async || commit.commit().await).await;
    wait("rolled back", ELECTION, async || rollback.rollback().await).await;
    cluster.leader_after(status.term).await;
    clocks.iter().for_each(|clock| clock.set_offset(SKIPPED.as_secs().cast_signed()));

    let (transfers, moved) = listen(&cluster, "bank", "transfers").await;
    let (later, arrived) = listen(&cluster, "diary", "later").await;
    wait("the delayed message is delivered", DRAIN, async || match arrived.deliveries() {
        0 => Err(()),
        _ => Ok(()),
    })
    .await;
    assert!(sent.elapsed() >= due, "never early");
    let expected: BTreeSet<String> = ["commit".to_owned(), "open, done".to_owned()].into();
    wait("transactions ended", DRAIN, async || {
        let moved = moved.texts();
        if moved == expected { Ok(()) } else { Err(moved) }
    })
    .await;
    let kept: BTreeSet<String> = ["keep".to_owned()].into();
    throughout("nothing else is delivered", Duration::from_secs(1), async || {
        let seen = (moved.texts(), arrived.texts());
        if seen == (expected.clone(), kept.clone()) { Ok(()) } else { Err(format!("{seen:?}")) }
    })
    .await;
    producer.close().await;
    assert!(transfers.close().await && later.close().await);
    leader.start();
    cluster.finish().await;
}

/// Also checks acks, and fails over from one NameServer to the other.
#[tokio::test(flavor = "multi_thread")]
async fn simple_consumers_honour_filters_and_start_positions() {
    let cluster = Cluster::of(1).nameservers(2).start().await;
    cluster.topic("orders", 2).await;
    let producer = Producer::builder(config(&cluster))
        .topic("orders")
        .compress_from(1000)
        .build()
        .await
        .expect("it starts");
    let send = async |body: String, tag: &str, price: u32| {
        let message = Message::new("orders", body).tag(tag).property("price", price.to_string());
        producer.send(message).await.expect("stored");
    };
    let long = "x".repeat(5000);
    send(long.clone(), "a", 10).await;
    send("b-20".to_owned(), "b", 20).await;
    send("c-30".to_owned(), "c", 30).await;
    cluster.nameservers[0].kill();

    let receives = async |group: &str, filter: FilterExpression, start: StartFrom| {
        let consumer = SimpleConsumer::builder(config(&cluster), group)
            .subscribe("orders", filter)
            .await_duration(Duration::from_secs(5))
            .start_from(start)
            .build()
            .await
            .expect("it starts");
        if start == StartFrom::Last {
            send("after".to_owned(), "a", 1).await;
        }
        let mut all = BTreeSet::new();
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(1) || all.is_empty() {
            let got = consumer.receive(32, INVISIBLE).await.expect("received");
            for result in consumer.ack_all(&got).await {
                result.expect("acknowledged");
            }
            all.extend(got.iter().map(text));
            assert!(begun.elapsed() < DRAIN, "{group} got nothing");
        }
        consumer.close().await;
        all
    };
    let tags = receives("tags", "a || b".into(), StartFrom::Server).await;
    assert_eq!(tags, [long, "b-20".to_owned()].into());
    let sql = FilterExpression::sql("price > 15 AND TAGS <> 'b'");
    assert_eq!(receives("sql", sql, StartFrom::First).await, ["c-30".to_owned()].into());
    let late = receives("late", FilterExpression::all(), StartFrom::Last).await;
    assert_eq!(late, ["after".to_owned()].into());
    producer.close().await;
    cluster.finish().await;
}

/// Pull consumers share the queues, and resume from committed offsets after the leader or a member
/// is gone. Broadcasting consumers each read all messages.
#[tokio::test(flavor = "multi_thread")]
async fn pull_consumers_resume_after_a_leader_kill() {
    const MESSAGES: usize = 400;
    let cluster = Cluster::of(3).start().await;
    cluster.topic("audit", 4).await;
    let producer =
        Producer::builder(config(&cluster)).topic("audit").build().await.expect("it starts");
    let send = async |from: usize| {
        for n in from..from + MESSAGES / 2 {
            producer.send_one_way(Message::new("audit", n.to_string())).await.expect("submitted");
        }
        producer.flush().await;
    };
    send(0).await;
    let member = async || {
        let builder = PullConsumer::builder(config(&cluster), "readers").subscribe("audit", "*");
        builder.build().await.expect("it starts")
    };
    let one = member().await;
    let other = member().await;
    wait("the queues are shared", DRAIN, async || {
        let mine = one.assigned();
        let yours = other.assigned();
        let apart = mine.iter().all(|queue| !yours.contains(queue));
        if apart && mine.len() == 2 && yours.len() == 2 { Ok(()) } else { Err((mine, yours)) }
    })
    .await;
    let got = Received::default();
    let read = async |consumer: &PullConsumer, until: usize| {
        let start = Instant::now();
        while got.texts().len() < until {
            let polled = consumer.poll(Duration::from_secs(1)).await.expect("polled");
            polled.iter().for_each(|message| got.add(text(message)));
            let _ = consumer.commit().await;
            assert!(start.elapsed() < DRAIN, "{} of {until}", got.texts().len());
        }
    };
    let (leader, status) = cluster.leader().await;
    tokio::join!(read(&one, MESSAGES / 2), read(&other, MESSAGES / 2));
    wait("committed", ELECTION, async || one.commit().await.and(other.commit().await)).await;
    leader.kill();
    cluster.leader_after(status.term).await;
    // The remaining member takes over all queues.
    one.close().await;
    send(MESSAGES / 2).await;
    read(&other, MESSAGES).await;
    wait("committed", ELECTION, async || other.commit().await).await;
    eprintln!("{} deliveries of {MESSAGES} messages", got.deliveries());
    other.close().await;

    let late = member().await;
    assert!(late.poll(Duration::from_secs(2)).await.expect("polled").is_empty(), "all committed");
    late.close().await;
    for initial in [InitialOffset::First, InitialOffset::Last] {
        let all = PullConsumer::builder(config(&cluster), "screens")
            .subscribe("audit", "*")
            .initial_offset(initial)
            .broadcast(MemoryOffsets::default())
            .build()
            .await
            .expect("it starts");
        let mut seen = BTreeSet::new();
        loop {
            let polled = all.poll(Duration::from_secs(2)).await.expect("polled");
            if polled.is_empty() {
                break;
            }
            seen.extend(polled.iter().map(text));
        }
        assert_eq!(seen.len(), if initial == InitialOffset::First { MESSAGES } else { 0 });
        all.close().await;
    }
    producer.close().await;
    leader.start();
    cluster.finish().await;
}
