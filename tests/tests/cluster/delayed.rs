//! Delayed messages are delivered once and on time, or never if recalled, across leader changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::{StreamExt, future, stream};
use jepsen::{Message, Position};
use proto::clock::{millis, wall_now};
use proto::{Timestamp, admin, v2};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::cluster::{DRAIN, ELECTION};
use tests::consumer::{BATCH, Consumer, INVISIBLE};
use tests::producer::normal_message;
use tests::rpc::{DEADLINE, Rpc};
use tests::wall_clock::WallClock;
use tests::{Cluster, Failure, Written, body, eventually};

use crate::calls::id_of;

const POLL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);
/// The p50 limit on lateness without faults.
const LATE_P50: Duration = Duration::from_millis(100);
/// Concurrent sends or recalls.
const IN_FLIGHT: usize = 32;
/// Time for a new leader to make visible the messages that became due during the failover.
const CAUGHT_UP: Duration = Duration::from_secs(2);

async fn delay_topic(cluster: &Cluster, name: &str, queues: u32) {
    let config = admin::TopicConfig {
        topic: name.to_owned(),
        queues,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Delay.into()],
    };
    let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
    eventually("a topic is created", ELECTION, async || {
        let (leader, _) = cluster.leader().await;
        let response = leader.rpc().admin().put_topic(request.clone()).await;
        match response.map_err(|e| e.to_string())?.into_inner().error {
            None => Ok(()),
            Some(error) => Err(format!("{error:?}")),
        }
    })
    .await;
    for nameserver in &cluster.nameservers {
        eventually("a NameServer knows the topic", ELECTION, async || {
            nameserver.rpc().query_route(name).await.map(|_| ()).map_err(|e| e.to_string())
        })
        .await;
    }
}

pub(crate) fn delayed(topic: &str, number: u32, due: Timestamp, bytes: usize) -> v2::Message {
    let number = Message::new(1, number);
    let mut message = normal_message(topic, number, body::of(number, bytes));
    let properties = message.system_properties.as_mut().expect("system properties");
    properties.message_type = v2::MessageType::Delay.into();
    properties.delivery_timestamp = Some(due.into());
    message
}

/// Resends `message` with the same id until the outcome is known. Returns its recall handle.
async fn send(rpcs: &[Rpc], message: &v2::Message) -> String {
    let start = Instant::now();
    for turn in 0.. {
        match rpcs[turn % rpcs.len()].send(std::slice::from_ref(message), DEADLINE).await {
            Ok(entries) => return entries[0].recall_handle.clone(),
            Err(Failure::Rejected { code, message }) => panic!("rejected ({code}): {message}"),
            Err(failure) => assert!(start.elapsed() < DRAIN, "{failure}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    unreachable!("the loop is unbounded")
}

/// Retries a recall until the outcome is known. Returns the message id or the error code.
async fn recall(rpcs: &[Rpc], topic: &str, handle: &str) -> Result<String, i32> {
    let start = Instant::now();
    for turn in 0.. {
        match rpcs[turn % rpcs.len()].recall(topic, handle).await {
            Ok(id) => return Ok(id),
            Err(Failure::Rejected { code, .. }) => return Err(code),
            Err(failure) => assert!(start.elapsed() < DRAIN, "{failure}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
    unreachable!("the loop is unbounded")
}

/// Received messages, by id.
#[derive(Debug, Default)]
struct Arrivals(BTreeMap<String, Arrival>);

#[derive(Debug)]
struct Arrival {
    places: BTreeSet<Position>,
    /// When it entered its queue. The delivery time guarantee applies to this.
    visible: Timestamp,
    /// When it was first received.
    received: Timestamp,
}

impl Arrivals {
    async fn receive(&mut self, consumer: &mut Consumer) {
        let Ok(got) = consumer.receive(BATCH, INVISIBLE, POLL).await else {
            tokio::time::sleep(PAUSE).await;
            return;
        };
        let now = wall_now();
        for delivery in &got {
            let known = self.0.entry(delivery.id.clone());
            let stored = delivery.raw.system_properties.as_ref().and_then(|s| s.store_timestamp);
            let visible = (&stored.expect("a store timestamp")).into();
            let new = || Arrival { places: BTreeSet::new(), visible, received: now };
            known.or_insert_with(new).places.insert(delivery.place.clone());
        }
        if !got.is_empty() {
            // If the ack fails, the messages are redelivered with the same queue and offset.
            let _ = consumer.ack(&got).await;
        }
    }

    /// The time from due to visible. Asserts that the message was neither duplicated nor early.
    fn lateness(&self, id: &str, due: Timestamp) -> Duration {
        let Arrival { places, visible, received } = &self.0[id];
        assert_eq!(places.len(), 1, "{id} is stored more than once: {places:?}");
        assert!(*visible >= due, "{id} was due at {due} and visible at {visible}");
        assert!(*received >= due, "{id} was due at {due} and received at {received}");
        visible.since(due)
    }
}

fn percentile(mut all: Vec<Duration>, percent: usize) -> Duration {
    all.sort();
    all[(all.len() - 1) * percent / 100]
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_delivered_on_time_unless_recalled() {
    const COUNT: u32 = 400;
    let cluster = Cluster::of(3).alone().start().await;
    delay_topic(&cluster, "later", 4).await;
    let (leader, _) = cluster.leader().await;
    let rpcs = [leader.rpc()];
    let start = wall_now();
    let sends = (0..COUNT).map(async |number| {
        let at = start.plus(Duration::from_millis(5000 + u64::from(number) * 7));
        let message = delayed("later", number, at, 64);
        let handle = send(&rpcs, &message).await;
        assert_eq!(send(&rpcs, &message).await, handle, "a repeated send returns the same handle");
        (id_of(&message), at, handle)
    });
    let sent: Vec<_> = stream::iter(sends).buffer_unordered(IN_FLIGHT).collect().await;
    let due: BTreeMap<_, _> = sent.iter().map(|(id, at, _)| (id.clone(), *at)).collect();
    let handles: BTreeMap<_, _> = sent.into_iter().map(|(id, _, handle)| (id, handle)).collect();
    let recalls = due.iter().step_by(5).map(async |(id, at)| {
        let response = recall(&rpcs, "later", &handles[id]).await;
        assert_eq!(recall(&rpcs, "later", &handles[id]).await, response);
        // The first ones may be due by now on a machine this busy.
        assert!(response.as_ref() == Ok(id) || wall_now() > *at, "{response:?}");
        response.ok()
    });
    let recalled: BTreeSet<_> =
        stream::iter(recalls).buffer_unordered(IN_FLIGHT).filter_map(future::ready).collect().await;
    assert!(!recalled.is_empty(), "all messages were due before their recall");
    let mut consumer = cluster.consumer("audit", "later");
    let mut arrived = Arrivals::default();
    let deadline = Instant::now() + DRAIN;
    let expected = due.len() - recalled.len();
    while arrived.0.len() < expected && Instant::now() < deadline {
        arrived.receive(&mut consumer).await;
    }
    let delivered_ids: BTreeSet<String> = arrived.0.keys().cloned().collect();
    let wanted: BTreeSet<String> =
        due.keys().filter(|id| !recalled.contains(*id)).cloned().collect();
    assert_eq!(delivered_ids, wanted);
    // A message that was already due when sent has no handle, and its lateness is not measured.
    let waited = delivered_ids.iter().filter(|id| !handles[*id].is_empty());
    let late: Vec<_> = waited.map(|id| arrived.lateness(id, due[id])).collect();
    let of = |percent| percentile(late.clone(), percent);
    let p50 = of(50);
    let p99 = of(99);
    let worst = of(100);
    eprintln!("lateness: p50 {p50:?}, p99 {p99:?}, max {worst:?}");
    tests::assert_timing!(
        p50 <= LATE_P50,
        "{p50:?} late at p50, {p99:?} at p99, {worst:?} at most"
    );

    let some = delivered_ids.iter().next().expect("a delivered message");
    let delivered = i32::from(v2::Code::PreconditionFailed);
    assert_eq!(recall(&rpcs, "later", &handles[some]).await, Err(delivered));
    let invalid = i32::from(v2::Code::BadRequest);
    assert_eq!(recall(&rpcs, "later", "bm90IGEgaGFuZGxl").await, Err(invalid));
    cluster.finish().await;
}

/// A batch may mix delivery times.
#[tokio::test(flavor = "multi_thread")]
async fn past_time_is_delivered_now_and_excessive_delay_is_refused() {
    /// The clock skips this much of the shortest delay, so the send cannot outlast it.
    const SKIPPED: Duration = Duration::from_hours(1);
    let cluster = Cluster::of(1).set("max_delay", "40days").lay_out().await;
    let clock = WallClock::of(&cluster.nodes[0]);
    cluster.heal();
    delay_topic(&cluster, "later", 1).await;
    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let now = wall_now();
    let day = Duration::from_hours(24);
    let soon = now.plus(Duration::from_secs(2));
    let batch = [
        delayed("later", 1, now.plus(39 * day), 64),
        delayed("later", 2, now.minus(day), 64),
        delayed("later", 3, soon.plus(SKIPPED), 64),
    ];
    let entries = rpc.send(&batch, DEADLINE).await.expect("stored");
    let has_handle: Vec<_> = entries.iter().map(|e| !e.recall_handle.is_empty()).collect();
    assert_eq!(has_handle, [true, false, true]);
    let beyond = rpc.send(&[delayed("later", 4, now.plus(41 * day), 64)], DEADLINE).await;
    assert_eq!(beyond.expect_err("refused").code(), i32::from(v2::Code::IllegalDeliveryTime));
    let normal = normal_message("later", Message::new(1, 5), body::of(Message::new(1, 5), 64));
    let conflict = rpc.send(&[normal], DEADLINE).await.expect_err("refused");
    assert_eq!(conflict.code(), i32::from(v2::Code::MessagePropertyConflictWithType));

    clock.set_offset(SKIPPED.as_secs().cast_signed());
    let mut consumer = cluster.consumer("audit", "later");
    let mut arrived = Arrivals::default();
    eventually("two of three arrive", DRAIN, async || {
        arrived.receive(&mut consumer).await;
        if arrived.0.len() == 2 { Ok(()) } else { Err(format!("{}", arrived.0.len())) }
    })
    .await;
    arrived.lateness(&id_of(&batch[1]), now.minus(day));
    // It was received by the real clock, and became visible by the broker's.
    assert!(arrived.lateness(&id_of(&batch[2]), soon) >= SKIPPED);
    assert_eq!(recall(&[rpc], "later", &entries[0].recall_handle).await, Ok(id_of(&batch[0])));
    cluster.finish().await;
}

/// The outcome of each recall, by message id.
type Recalls = Vec<(String, Result<String, i32>)>;

/// Recalls every third message at a random moment just before it is due.
async fn recall_some(
    rpcs: Vec<Rpc>,
    messages: Vec<(String, Timestamp, String)>,
    mut random: StdRng,
) -> Recalls {
    let mut responses = Vec::new();
    for (id, due, handle) in messages.into_iter().step_by(3) {
        let moment = due.minus(Duration::from_millis(random.random_range(0..60)));
        tokio::time::sleep(moment.since(wall_now())).await;
        responses.push((id, recall(&rpcs, "later", &handle).await));
    }
    responses
}

/// Kills leaders between due time and firing, and during recalls. Each message is delivered once,
/// never early and soon after the failover, unless its recall succeeded.
#[tokio::test(flavor = "multi_thread")]
async fn deliveries_and_recalls_survive_failover() {
    const COUNT: u32 = 60;
    let seed = tests::faults::seed("delayed");
    let mut random = StdRng::seed_from_u64(seed);
    let cluster = Cluster::of(3).alone().start().await;
    delay_topic(&cluster, "later", 3).await;
    let rpcs: Vec<Rpc> = cluster.nodes.iter().map(|node| node.rpc()).collect();
    let mut consumer = cluster.consumer("audit", "later");
    let mut due = BTreeMap::new();
    let mut recalls = Recalls::new();
    // The earliest time at which each pending message was due and had a leader.
    let mut deliverable_at = BTreeMap::new();
    let mut arrived = Arrivals::default();
    for round in 0..tests::scaled(2, 4) {
        let start = wall_now().plus(Duration::from_millis(1500));
        let sends = (0..COUNT).map(|number| {
            let at = start.plus(Duration::from_millis(random.random_range(0..1500)));
            let message = delayed("later", round * COUNT + number, at, 64);
            let rpcs = rpcs.clone();
            async move { (id_of(&message), at, send(&rpcs, &message).await) }
        });
        let mut sent = future::join_all(sends).await;
        sent.sort_by_key(|(_, at, _)| *at);
        due.extend(sent.iter().map(|(id, at, _)| (id.clone(), *at)));
        sent.retain(|(_, _, handle)| !handle.is_empty());
        assert!(!sent.is_empty(), "the machine is too slow for this test");
        let waiting: Vec<_> = sent.iter().map(|(id, at, _)| (id.clone(), *at)).collect();
        let seeded = StdRng::seed_from_u64(random.random());
        let recalling = tokio::spawn(recall_some(rpcs.clone(), sent, seeded));

        let (leader, status) = cluster.leader().await;
        let moment = start.plus(Duration::from_millis(random.random_range(0..1500)));
        tokio::time::sleep(moment.since(wall_now())).await;
        leader.kill();
        cluster.leader_after(status.term).await;
        let ready = wall_now();
        deliverable_at.extend(waiting.into_iter().map(|(id, at)| (id, at.max(ready))));
        leader.start();
        recalls.extend(recalling.await.expect("recalls end"));
        for _ in 0..3 {
            arrived.receive(&mut consumer).await;
        }
    }
    let (succeeded, failed): (Vec<_>, Vec<_>) =
        recalls.iter().partition(|(_, response)| response.is_ok());
    let recalled: BTreeSet<&String> = succeeded.iter().map(|(id, _)| id).collect();
    let delivered = Err(i32::from(v2::Code::PreconditionFailed));
    assert!(failed.iter().all(|(_, response)| *response == delivered), "{failed:?}");
    let wanted: BTreeSet<&String> = due.keys().filter(|id| !recalled.contains(id)).collect();
    let deadline = Instant::now() + DRAIN;
    while arrived.0.len() < wanted.len() && Instant::now() < deadline {
        arrived.receive(&mut consumer).await;
    }
    // One more poll catches late deliveries of recalled messages.
    arrived.receive(&mut consumer).await;
    let delivered_ids: BTreeSet<&String> = arrived.0.keys().collect();
    assert_eq!(delivered_ids, wanted);
    let late = delivered_ids.iter().map(|id| arrived.lateness(id, due[*id])).max();
    for (id, deliverable_at) in deliverable_at.iter().filter(|(id, _)| delivered_ids.contains(id)) {
        let took = arrived.0[id].visible.since(*deliverable_at);
        tests::assert_timing!(
            took <= CAUGHT_UP,
            "{id} was visible {took:?} after there was a leader for it"
        );
    }
    eprintln!(
        "{} delivered, {} recalled, {} recalls too late, max lateness {late:?}",
        delivered_ids.len(),
        recalled.len(),
        failed.len(),
    );
    cluster.finish().await;
}

/// Firing a delayed message does not copy its body.
#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_written_once() {
    const BODY: usize = 4096;
    const COUNT: u32 = 8192;
    const BATCH_SIZE: usize = 64;
    let cluster = Cluster::of(tests::scaled(1, 3)).alone().start().await;
    delay_topic(&cluster, "later", 4).await;
    let written = Written::by(&cluster).await;
    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let at = wall_now().plus(Duration::from_secs(8));
    let messages: Vec<_> = (0..COUNT).map(|n| delayed("later", n, at, BODY)).collect();
    for batch in messages.chunks(BATCH_SIZE) {
        rpc.send(batch, 10 * DEADLINE).await.expect("stored");
    }
    let sent = wall_now();
    eventually("all have fired", DRAIN, async || {
        let request = admin::DescribeTopicRequest { topic: "later".to_owned() };
        let response = rpc.admin().describe_topic(request).await.map_err(|e| e.to_string())?;
        let fired: u64 = response.into_inner().queues.iter().map(|q| q.max_offset).sum();
        if fired == u64::from(COUNT) { Ok(()) } else { Err(format!("{fired}")) }
    })
    .await;
    let took = millis(wall_now().since(at.max(sent)));
    let label = format!("4 KiB, delayed, in batches of 64, fired in {took} ms");
    written.holds_each_body_once(&label, u64::from(COUNT) * BODY as u64).await;
    cluster.finish().await;
}
