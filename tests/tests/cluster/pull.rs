//! Pulls, offsets, queue assignment, resets, queries and backlog counts, across leader kills.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::admin::operation::Kind;
use proto::admin::{
    self, GroupProgressRequest, QueryMessagesRequest, QueueChoice, QueuePlace, ResetOffsets,
    TrackMessageRequest, message_track, query_messages_request::By, reset_offsets::To,
};
use proto::clock::wall_now;
use proto::v2;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::cluster::{DRAIN, ELECTION};
use tests::consumer::{BATCH, INVISIBLE};
use tests::faults::seed;
use tests::operation;
use tests::rpc::{DEADLINE, Rpc, resource};
use tests::scale::time_limit;
use tests::{Cluster, Producer, eventually, puller};

const ILLEGAL_OFFSET: i32 = 40019;
const OFFSET_NOT_FOUND: i32 = 40404;
const NO_WAIT: Duration = Duration::ZERO;
/// Time for the queue assignment to reflect a join or a leave.
const REBALANCE: Duration = Duration::from_secs(1);

async fn queue(cluster: &Cluster, topic: &str, id: i32) -> v2::MessageQueue {
    let rpc = Rpc::new(cluster.access_points()[0]);
    let route = rpc.query_route(topic).await.expect("the topic exists");
    route.into_iter().find(|queue| queue.id == id).expect("the topic has the queue")
}

pub(crate) async fn pull_all(rpc: &Rpc, group: &str, queue: &v2::MessageQueue) -> Vec<v2::Message> {
    let mut all = Vec::new();
    let mut next = 0;
    loop {
        let (messages, after) = rpc.pull(group, queue, next, NO_WAIT).await.expect("pulls");
        if messages.is_empty() {
            return all;
        }
        all.extend(messages);
        next = after;
    }
}

/// Sends `count` messages round-robin over the queues. All must be acknowledged.
async fn spread(producer: &Producer, count: usize, queues: i32) {
    for turn in (0..queues).cycle().take(count) {
        let (number, mut message) = producer.next_message();
        let system = message.system_properties.as_mut().expect("system properties");
        system.queue_id = turn;
        producer.attempt(number, &message).await.expect("no fault is active");
    }
}

fn id(message: &v2::Message) -> String {
    message.system_properties.as_ref().expect("system properties").message_id.clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_offsets_survive_failover_and_never_decrease() {
    let mut random = StdRng::seed_from_u64(seed("committed offsets"));
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    assert_eq!(cluster.producer("orders").send(400, 32).await, 400);
    let queue = queue(&cluster, "orders", 0).await;
    let points = cluster.access_points();
    let acknowledged = Arc::new(AtomicI64::new(0));

    for round in 1..=3_i64 {
        let (old, status) = cluster.leader().await;
        let task_queue = queue.clone();
        let task_points = points.clone();
        let done = Arc::clone(&acknowledged);
        let committer = tokio::spawn(async move {
            for offset in (round - 1) * 100 + 1..=round * 100 {
                let at = usize::try_from(offset).expect("in range") % task_points.len();
                let rpc = Rpc::new(task_points[at]);
                if rpc.update_offset("audit", &task_queue, offset).await.is_ok() {
                    done.fetch_max(offset, Ordering::SeqCst);
                }
                // A stale commit has no effect.
                let _ = rpc.update_offset("audit", &task_queue, offset / 2).await;
            }
        });
        tokio::time::sleep(Duration::from_millis(random.random_range(5..150))).await;
        old.kill();
        let mut lowest = 0;
        eventually("a new leader responds", ELECTION, async || {
            let known = acknowledged.load(Ordering::SeqCst);
            let rpc = Rpc::new(points[0]);
            let now = rpc.get_offset("audit", &queue).await.map_err(|e| format!("{e:?}"))?;
            assert!(now >= known, "{now} is committed, {known} had been acknowledged");
            assert!(now >= lowest, "{now} is below {lowest}");
            lowest = now;
            if committer.is_finished() { Ok(()) } else { Err(format!("at {now}")) }
        })
        .await;
        cluster.leader_after(status.term).await;
        old.start();
        committer.await.expect("commits end");
    }
    let rpc = Rpc::new(points[0]);
    let known = acknowledged.load(Ordering::SeqCst);
    assert!(known > 250, "most commits succeed: {known}");
    assert!(rpc.get_offset("audit", &queue).await.expect("a response") >= known);
    let unknown_group = rpc.get_offset("nobody", &queue).await.expect_err("it has none");
    assert_eq!(unknown_group.code(), OFFSET_NOT_FOUND);
    cluster.finish().await;
}

async fn committed(rpc: &Rpc, group: &str, topic: &str) -> Option<Vec<u64>> {
    let request = GroupProgressRequest { group: group.into(), topic: topic.into() };
    let response = rpc.admin().group_progress(request).await.ok()?.into_inner();
    let offsets = response.queues.iter().map(|queue| queue.committed_offset).collect();
    response.error.is_none().then_some(offsets)
}

/// A reset moves all queues or none, even if the leader is killed during it while producers send.
#[tokio::test(flavor = "multi_thread")]
async fn offset_reset_is_atomic() {
    let mut random = StdRng::seed_from_u64(seed("reset"));
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 8).await;
    spread(&cluster.producer("orders"), 80, 8).await;
    cluster.consumer("audit", "orders").receives_everything(DRAIN).await;
    let points = cluster.access_points();
    // The reset may go to the node that is killed, so offsets are read through the NameServer.
    let nameserver = Rpc::new(cluster.nameservers[0].address);

    for round in 0..4 {
        let rpc = Rpc::new(points[round % points.len()]);
        let before = eventually("the group's offsets", ELECTION, async || {
            committed(&nameserver, "audit", "orders").await.ok_or_else(|| "no response".to_owned())
        })
        .await;
        let (old, status) = cluster.leader().await;
        let producer = cluster.producer("orders");
        let load = tokio::spawn(async move { producer.send(200, 16).await });
        let wait = Duration::from_micros(random.random_range(0..12_000));
        let killer = {
            let old = Arc::clone(&old);
            tokio::spawn(async move {
                tokio::time::sleep(wait).await;
                old.kill();
            })
        };
        let to =
            if before.iter().all(|offset| *offset == 0) { To::End(true) } else { To::Begin(true) };
        let request = ResetOffsets {
            group: "audit".into(),
            topic: "orders".into(),
            to: Some(to),
            ..Default::default()
        };
        let request = admin::ApplyOperationRequest::from(Kind::ResetOffsets(request));
        let response = rpc.admin().apply_operation(request).await.map(tonic::Response::into_inner);
        killer.await.expect("the leader is killed");
        cluster.leader_after(status.term).await;
        let after = eventually("the group's offsets", ELECTION, async || {
            committed(&nameserver, "audit", "orders").await.ok_or_else(|| "no response".to_owned())
        })
        .await;
        let unmoved = after == before;
        let moved = match to {
            To::Begin(_) => after.iter().all(|offset| *offset == 0),
            _ => after.iter().zip(&before).all(|(after, before)| after > before),
        };
        assert!(unmoved || moved, "{before:?} became {after:?}");
        if let Ok(response) = response
            && response.error.is_none()
        {
            assert!(moved, "the reset was acknowledged: {after:?}");
            let reported: Vec<_> =
                operation::queues(response).iter().map(|queue| queue.to_offset).collect();
            assert_eq!(reported, after);
        }
        old.start();
        load.await.expect("sends end");
        cluster.replicas_agree().await;
    }
    cluster.finish().await;
}

/// A running consumer is notified of a reset, and its stale commit does not undo it.
#[tokio::test(flavor = "multi_thread")]
async fn pull_consumer_follows_an_offset_reset() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(50, 16).await;
    let queue = queue(&cluster, "orders", 0).await;
    let rpc = Rpc::new(cluster.followers().await[0].addresses.client);
    rpc.update_offset("audit", &queue, 50).await.expect("commits");
    // A long poll at the end of the queue is notified too.
    let waiting = {
        let rpc = rpc.clone();
        let queue = queue.clone();
        tokio::spawn(async move { rpc.pull("audit", &queue, 50, Duration::from_secs(15)).await })
    };
    let request = ResetOffsets {
        group: "audit".into(),
        topic: "orders".into(),
        queue_id: Some(0),
        to: Some(To::Offset(20)),
        ..Default::default()
    };
    assert_eq!(
        operation::queues(operation::apply(&rpc, Kind::ResetOffsets(request)).await)[0].to_offset,
        20
    );
    let error = waiting.await.expect("ends").expect_err("the offset was reset");
    assert_eq!(error.code(), ILLEGAL_OFFSET);
    let late =
        rpc.update_offset("audit", &queue, 50).await.expect_err("the commit predates the reset");
    assert_eq!(late.code(), ILLEGAL_OFFSET);
    let from = rpc.get_offset("audit", &queue).await.expect("a response");
    assert_eq!(from, 20);
    let (messages, next) = rpc.pull("audit", &queue, from, NO_WAIT).await.expect("pulls");
    assert_eq!((messages.len(), next), (30, 50));
    rpc.update_offset("audit", &queue, 35).await.expect("commits are accepted again");
    assert_eq!(rpc.get_offset("audit", &queue).await, Ok(35));
    cluster.finish().await;
}

/// Broadcasting clients pull with local offsets, and commit nothing for the consumer group.
#[tokio::test(flavor = "multi_thread")]
async fn broadcasting_clients_each_read_all_messages() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    spread(&cluster.producer("orders"), 200, 2).await;
    let queues = [queue(&cluster, "orders", 0).await, queue(&cluster, "orders", 1).await];
    for point in cluster.access_points().into_iter().take(3) {
        let rpc = Rpc::new(point);
        let mut seen = BTreeSet::new();
        for queue in &queues {
            seen.extend(pull_all(&rpc, "everybody", queue).await.iter().map(id));
        }
        assert_eq!(seen.len(), 200);
        assert!(rpc.get_offset("everybody", &queues[0]).await.is_err(), "no offset is committed");
    }
    // A long poll at a follower returns the next message immediately.
    let follower = Rpc::new(cluster.followers().await[0].addresses.client);
    let end = pull_all(&follower, "everybody", &queues[0]).await.len();
    let end = i64::try_from(end).expect("in range");
    let waiting = {
        let rpc = follower.clone();
        let queue = queues[0].clone();
        tokio::spawn(async move { rpc.pull("g", &queue, end, Duration::from_secs(15)).await })
    };
    cluster.producer("orders").send(20, 4).await;
    let (messages, next) = waiting.await.expect("ends").expect("pulls");
    assert!(!messages.is_empty() && next > end);
    cluster.finish().await;
}

async fn assigned(rpc: &Rpc) -> Result<BTreeSet<i32>, String> {
    let assignments =
        rpc.query_assignment("orders", "audit").await.map_err(|e| format!("{e:?}"))?;
    Ok(assignments.iter().map(|a| a.message_queue.as_ref().expect("one").id).collect())
}

/// A join or a leave takes effect within a second, and a failover disturbs that only briefly.
#[tokio::test(flavor = "multi_thread")]
async fn queues_are_assigned_among_pull_consumers() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let points = cluster.access_points();
    let first = Rpc::with_id(points[0], "a");
    let second = Rpc::with_id(points[1], "b");
    let push = Rpc::with_id(points[0], "c");
    let all = BTreeSet::from([0, 1, 2, 3]);
    let halves = (BTreeSet::from([0, 1]), BTreeSet::from([2, 3]));
    let is = |wanted: &BTreeSet<i32>, found: BTreeSet<i32>| {
        if found == *wanted { Ok(()) } else { Err(format!("{found:?}")) }
    };

    let _stream = first.telemetry(puller("audit", &["orders".to_owned()])).await.expect("settings");
    eventually("one member has all", time_limit(REBALANCE), async || {
        is(&all, assigned(&first).await?)
    })
    .await;
    let _other = second.telemetry(puller("audit", &["orders".to_owned()])).await.expect("settings");
    eventually("each member has half of the queues", time_limit(REBALANCE), async || {
        is(&halves.0, assigned(&first).await?)?;
        is(&halves.1, assigned(&second).await?)
    })
    .await;
    assert_eq!(assigned(&push).await, Ok(BTreeSet::from([-1])), "other clients get queue -1");

    let (old, status) = cluster.leader().await;
    if !points[..2].contains(&old.addresses.client) {
        old.kill();
        cluster.leader_after(status.term).await;
        eventually("the assignment survives the failover", ELECTION, async || {
            is(&halves.0, assigned(&first).await?)?;
            is(&halves.1, assigned(&second).await?)
        })
        .await;
        old.start();
        cluster.leader().await;
    }

    first.notify_client_termination(Some("audit")).await.expect("a response");
    eventually("the remaining member has all queues", time_limit(REBALANCE), async || {
        is(&all, assigned(&second).await?)
    })
    .await;
    cluster.finish().await;
}

/// A crashed member keeps its queues until its session times out, even across a failover.
#[tokio::test(flavor = "multi_thread")]
async fn queues_of_a_crashed_member_are_reassigned_after_its_session() {
    /// Three heartbeats of the official clients.
    const SESSION: Duration = Duration::from_secs(30);
    /// The interval at which access points report their clients to leaders.
    const REPORT_INTERVAL: Duration = Duration::from_secs(5);
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 4).await;
    let point = cluster.nameservers[0].address;
    let crashing = Rpc::with_id(point, "a");
    let alive = Rpc::with_id(point, "b");
    // The session counts from the member's last request, so it cannot have begun before this.
    let announced = Instant::now();
    let stream =
        crashing.telemetry(puller("audit", &["orders".to_owned()])).await.expect("settings");
    let _other = alive.telemetry(puller("audit", &["orders".to_owned()])).await.expect("settings");
    let has = async |wanted: &[i32]| {
        let found = assigned(&alive).await?;
        if found.iter().eq(wanted) { Ok(()) } else { Err(format!("{found:?}")) }
    };
    eventually("it has half of the queues", ELECTION, async || has(&[2, 3]).await).await;
    drop((stream, crashing));
    let start = Instant::now();
    // A new leader gets a report of all members, which must not restart their sessions.
    tokio::time::sleep(SESSION / 2).await;
    let (leader, _) = cluster.leader().await;
    leader.kill();
    leader.start();
    while announced.elapsed() < SESSION - REBALANCE {
        // Queries fail while there is no leader.
        if let Ok(found) = assigned(&alive).await
            && announced.elapsed() < SESSION - REBALANCE
        {
            assert!(found.iter().eq(&[2, 3]), "{found:?} after {:?}", announced.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let left = (SESSION + REPORT_INTERVAL + REBALANCE).saturating_sub(start.elapsed());
    eventually("it has all queues", time_limit(left), async || has(&[0, 1, 2, 3]).await).await;
    cluster.finish().await;
}

/// At random moments, a group's backlog counts equal those that the test tracks.
#[tokio::test(flavor = "multi_thread")]
async fn backlogs_are_exact_at_any_moment() {
    let mut random = StdRng::seed_from_u64(seed("backlogs"));
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    let producer = cluster.producer("orders");
    let mut consumer = cluster.consumer("audit", "orders");
    let mut sent = 0;
    let mut delivered = 0;
    let mut held = Vec::new();
    for round in 0..12 {
        if round == 6 {
            let (old, status) = cluster.leader().await;
            old.kill();
            cluster.leader_after(status.term).await;
            old.start();
        }
        let more = random.random_range(0..80);
        spread(&producer, more, 4).await;
        sent += more;
        for _ in 0..random.random_range(0..4) {
            if delivered == sent {
                break;
            }
            let poll = Duration::from_secs(5);
            let batch = random.random_range(1..=BATCH);
            let received = consumer.receive(batch, INVISIBLE, poll).await.expect("receives");
            delivered += received.len();
            held.extend(received);
        }
        for _ in 0..random.random_range(0..=held.len()) {
            let one = held.swap_remove(random.random_range(0..held.len()));
            let acked = consumer.ack(&[one]).await.expect("acks");
            assert_eq!(acked.len(), 1);
        }
        let rpc = Rpc::new(cluster.access_points()[round % 3]);
        let request = GroupProgressRequest { group: "audit".into(), topic: "orders".into() };
        let response = rpc.admin().group_progress(request).await.expect("a response").into_inner();
        assert_eq!(response.error, None);
        let sum = |count: fn(&admin::QueueProgress) -> u64| {
            response.queues.iter().map(count).sum::<u64>()
        };
        let counts = (sum(|q| q.ready), sum(|q| q.lasting));
        assert_eq!(counts, ((sent - delivered) as u64, held.len() as u64), "round {round}");
        for queue in &response.queues {
            let of_queue = held.iter().filter(|d| d.place.queue.id == queue.queue_id).count();
            assert_eq!(queue.lasting, of_queue as u64, "{queue:?}");
        }
    }
    assert!(delivered > 50, "{delivered} of {sent} were delivered");
    cluster.finish().await;
}

fn keyed(number: usize, key: &str) -> v2::Message {
    v2::Message {
        topic: Some(resource("orders")),
        system_properties: Some(Box::new(v2::SystemProperties {
            message_id: format!("id-{number}"),
            message_type: v2::MessageType::Normal.into(),
            keys: vec![key.to_owned(), "all".to_owned()],
            tag: Some(if number.is_multiple_of(2) { "even" } else { "odd" }.to_owned()),
            born_host: "test".into(),
            queue_id: i32::try_from(number % 2).expect("in range"),
            ..Default::default()
        })),
        body: format!("body {number}").into(),
        ..Default::default()
    }
}

async fn found(rpc: &Rpc, by: By, from_ms: u64, until_ms: u64) -> Vec<admin::StoredMessage> {
    let request = QueryMessagesRequest {
        topic: "orders".into(),
        by: Some(by),
        from_ms,
        until_ms,
        ..Default::default()
    };
    let response = rpc.admin().query_messages(request).await.expect("a response").into_inner();
    assert_eq!((response.error, response.truncated), (None, false));
    response.messages
}

/// Queries by id, key, time and offset after a failover, and tracks the consumption state.
#[tokio::test(flavor = "multi_thread")]
async fn messages_are_found_and_tracked() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    let rpc = Rpc::new(cluster.access_points()[0]);
    for number in 0..40 {
        let message = keyed(number, &format!("customer-{}", number % 4));
        rpc.send(&[message], DEADLINE).await.expect("sends");
    }
    let (old, status) = cluster.leader().await;
    old.kill();
    cluster.leader_after(status.term).await;
    old.start();

    let by_id = found(&rpc, By::MessageId("id-7".into()), 0, 0).await;
    assert_eq!(by_id.len(), 1);
    let stored = &by_id[0];
    assert_eq!(stored.message.as_ref().map(|m| m.body.clone()), Some("body 7".into()));
    assert!(found(&rpc, By::MessageId("all".into()), 0, 0).await.is_empty(), "a key is not an id");
    let by_key = found(&rpc, By::Key("customer-3".into()), 0, 0).await;
    assert_eq!(by_key.len(), 10);
    assert!(by_key.is_sorted_by(|a, b| a.stored_ms >= b.stored_ms), "the latest first");
    assert!(found(&rpc, By::Key("id-7".into()), 0, 0).await.is_empty(), "an id is not a key");
    assert_eq!(found(&rpc, By::Key("all".into()), 0, 0).await.len(), 40);
    let some = found(&rpc, By::Key("all".into()), stored.stored_ms, stored.stored_ms + 1).await;
    assert!(some.iter().any(|m| m.offset == stored.offset && m.queue_id == stored.queue_id));
    assert!(some.iter().all(|m| m.stored_ms == stored.stored_ms));
    let by_time =
        found(&rpc, By::Any(QueueChoice { queue_id: Some(1) }), stored.stored_ms, 0).await;
    assert!(by_time.iter().all(|m| m.stored_ms >= stored.stored_ms && m.queue_id == 1));
    assert_eq!(by_time.last().map(|m| m.offset), Some(19));
    let at = QueuePlace { queue_id: stored.queue_id, offset: stored.offset };
    assert_eq!(found(&rpc, By::Place(at), 0, 0).await[0].log_offset, stored.log_offset);

    let group = admin::GroupConfig { group: "audit".into(), ..Default::default() };
    cluster.consumer_group(group).await;
    let mut consumer = cluster.consumer("audit", "orders");
    let held = Mutex::new(Vec::new());
    eventually("everything is received", DRAIN, async || {
        let received = consumer.receive(BATCH, INVISIBLE, Duration::from_secs(5)).await;
        let mut held = held.lock();
        held.extend(received.map_err(|e| format!("{e:?}"))?);
        if held.len() == 40 { Ok(()) } else { Err(format!("{}", held.len())) }
    })
    .await;
    let track = async |offset: u64| {
        let request = TrackMessageRequest {
            topic: "orders".into(),
            broker_name: stored.broker_name.clone(),
            queue_id: stored.queue_id,
            offset,
        };
        let response = rpc.admin().track_message(request).await.expect("a response").into_inner();
        assert_eq!(response.error, None);
        response.tracks.into_iter().find(|t| t.group == "audit").expect("it consumes the topic")
    };
    let held_now = track(stored.offset).await;
    assert_eq!((held_now.state(), held_now.done_ms), (message_track::State::InFlight, 0));
    let held = held.into_inner();
    let one = held.iter().find(|delivery| delivery.id == "id-7").expect("it was received");
    let before = wall_now();
    consumer.ack(std::slice::from_ref(one)).await.expect("acks");
    let after = wall_now();
    let consumed = track(stored.offset).await;
    assert_eq!(consumed.state(), message_track::State::Consumed);
    let when = consumed.done_ms;
    assert!((before.0..=after.0).contains(&when), "{when} is not within {before} and {after}");
    let other = held.iter().find(|delivery| delivery.id == "id-9").expect("it was received");
    assert_eq!(track(other.place.offset).await.done_ms, 0, "this one is not acked");
    rpc.send(&[keyed(41, "late")], DEADLINE).await.expect("sends");
    assert_eq!(track(20).await.state(), message_track::State::NotConsumed);
    cluster.finish().await;
}

/// A stopping node must not return an empty pull while the queue has messages.
#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_never_returns_a_false_empty_pull() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(8, 1).await;
    let queue = queue(&cluster, "orders", 0).await;
    let follower = cluster.followers().await.remove(0);
    let ended = Arc::new(AtomicBool::new(false));
    let mut pulls = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let rpc = Rpc::new(follower.addresses.client);
        let queue = queue.clone();
        let ended = Arc::clone(&ended);
        pulls.spawn(async move {
            let mut responses = 0;
            while !ended.load(Ordering::Relaxed) {
                match rpc.pull("audit", &queue, 0, NO_WAIT).await {
                    Ok((messages, _)) => {
                        assert_eq!(messages.len(), 8, "after {responses} responses");
                        responses += 1;
                    }
                    Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            }
            responses
        });
    }
    follower.stop().await;
    ended.store(true, Ordering::Relaxed);
    let responses: usize = pulls.join_all().await.into_iter().sum();
    assert!(0 < responses, "no pull succeeded");
    follower.start();
    cluster.finish().await;
}
