//! Retention on a real cluster: the log's start advances equally on all replicas, and retained
//! messages outlive the segments that they were stored in.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jepsen::Message;
use proto::clock::wall_now;
use proto::v2::{self, MessageType, TransactionResolution};
use proto::{Timestamp, admin};
use tests::cluster::{CATCH_UP, DRAIN, ELECTION};
use tests::consumer::{BATCH, Delivery, INVISIBLE};
use tests::node::Node;
use tests::producer::{id_of, normal_message};
use tests::rpc::{DEADLINE, Rpc};
use tests::{Cluster, Failure, body, eventually};
use tokio::sync::watch;

use crate::delivery::admin;

const MIB: u64 = 1 << 20;
const ILLEGAL_OFFSET: i32 = 40019;
/// The smallest segment size that holds the largest entry.
const SEGMENT: u64 = 9 * MIB;
const FILLER_BODY: usize = 64 << 10;
/// Fills five segments.
const FILLER: usize = 700;
/// Keeps a message in flight for longer than the test, until it is dead-lettered.
const LONG_INVISIBLE: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);

fn of_type(
    topic: &str,
    number: u32,
    kind: MessageType,
    due: Option<Timestamp>,
) -> (String, v2::Message) {
    let number = Message::new(77, number);
    let mut message = normal_message(topic, number, body::of(number, 2000));
    let properties = message.system_properties.as_mut().expect("system properties");
    properties.message_type = kind.into();
    properties.delivery_timestamp = due.map(Into::into);
    (id_of(number), message)
}

async fn send_until_stored(cluster: &Cluster, message: &v2::Message) -> v2::SendResultEntry {
    eventually("it is stored", ELECTION, async || {
        let (leader, _) = cluster.leader().await;
        let sent = leader.rpc().send(std::slice::from_ref(message), DEADLINE).await;
        sent.map(|mut entries| entries.remove(0)).map_err(|failure| failure.to_string())
    })
    .await
}

async fn set_retention(cluster: &Cluster, topic: &str, ms: u64) {
    let request = tests::operation::retention(topic, ms, 0);
    eventually("the retention is set", ELECTION, async || {
        let rpc = Rpc::new(cluster.nameservers[0].address);
        let response = rpc.admin().alter_spec(request.clone()).await.map_err(|e| e.to_string())?;
        response.into_inner().error.map_or(Ok(()), |error| Err(format!("{error:?}")))
    })
    .await;
}

/// Receives and acks until all `expected` messages have arrived intact.
async fn assert_receives(cluster: &Cluster, group: &str, topic: &str, expected: &BTreeSet<String>) {
    let mut consumer = cluster.consumer(group, topic);
    let mut received = BTreeSet::new();
    let start = Instant::now();
    while received.len() < expected.len() {
        assert!(start.elapsed() < DRAIN, "{topic}: {received:?} of {expected:?}");
        let Ok(got) = consumer.receive(BATCH, INVISIBLE, POLL).await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        for delivery in &got {
            let number = delivery.message.expect("the body is intact");
            assert_eq!(delivery.raw.body, body::of(number, 2000));
            received.insert(delivery.id.clone());
        }
        if !got.is_empty() {
            let _again_if_lost = consumer.ack(&got).await;
        }
    }
    assert_eq!(received, *expected, "{topic}");
}

async fn metrics(cluster: &Cluster, metric: &str) -> Result<Vec<u64>, String> {
    let mut all = Vec::new();
    for node in cluster.nodes.iter().filter(|node| node.is_active()) {
        let value = node.metric(metric).await.map_err(|e| format!("{node:?}: {e:#}"))?;
        all.push(format!("{value:.0}").parse().map_err(|e| format!("{value}: {e}"))?);
    }
    Ok(all)
}

/// Waits until all replicas report the same floor, of at least `least`.
async fn wait_for_floor(cluster: &Cluster, least: u64) -> u64 {
    eventually(&format!("the floor reaches {least}"), CATCH_UP, async || {
        let floors = metrics(cluster, "raftmq_log_floor_offset").await?;
        let same = floors.iter().all(|floor| *floor == floors[0]);
        if same && floors[0] >= least { Ok(floors[0]) } else { Err(format!("{floors:?}")) }
    })
    .await
}

/// The base offsets of each replica's segments, in ascending order.
fn segment_bases(cluster: &Cluster) -> Vec<Vec<u64>> {
    let of_node = |node: &Arc<Node>| {
        let log = std::fs::read_dir(node.directory().join("raft/log")).expect("its log");
        let name = |entry: std::io::Result<std::fs::DirEntry>| entry.expect("a file").file_name();
        let base = |name: std::ffi::OsString| {
            name.to_str().and_then(|name| name.strip_suffix(".seg")?.parse::<u64>().ok())
        };
        let mut bases: Vec<u64> = log.map(name).filter_map(base).collect();
        bases.sort_unstable();
        bases
    };
    cluster.nodes.iter().map(of_node).collect()
}

/// Waits until every replica has removed the segments that end at or below `floor`.
async fn wait_for_purge(cluster: &Cluster, floor: u64) {
    eventually(&format!("the segments below {floor} are purged"), CATCH_UP, async || {
        let all = segment_bases(cluster);
        let gone = |bases: &Vec<u64>| bases.first().is_some_and(|first| first + SEGMENT > floor);
        if all.iter().all(gone) { Ok(()) } else { Err(format!("{all:?}")) }
    })
    .await;
}

/// The minimum and maximum offset of the topic's only queue.
async fn offset_range(cluster: &Cluster, topic: &str) -> (u64, u64) {
    let (leader, _) = cluster.leader().await;
    let request = admin::DescribeTopicRequest { topic: topic.into() };
    let described = leader.rpc().admin().describe_topic(request).await.expect("a response");
    let queue = described.into_inner().queues.remove(0);
    (queue.min_offset, queue.max_offset)
}

/// Receives one message for the group, and leaves it in flight.
async fn receive_one(cluster: &Cluster, group: &str, topic: &str) -> Delivery {
    let mut consumer = cluster.consumer(group, topic);
    eventually("a message is received", ELECTION, async || {
        let got = consumer.receive(1, LONG_INVISIBLE, POLL).await.map_err(|e| e.to_string())?;
        got.first().cloned().ok_or_else(|| "no message".to_owned())
    })
    .await
}

/// Forwards a delivered message to the group's dead-letter queue.
async fn dead_letter(cluster: &Cluster, group: &str, topic: &str, held: &Delivery) {
    eventually("it is dead-lettered", ELECTION, async || {
        let (leader, _) = cluster.leader().await;
        let gone = leader.rpc().give_up(group, topic, held.entry()).await;
        gone.map(drop).map_err(|e| e.to_string())
    })
    .await;
}

/// A delayed message, a late commit, dead letters from before and after the purge, and plain
/// messages with a long retention share segments with many short-lived ones, which expire across a
/// leader kill. The segments must be purged, and the retained messages delivered intact.
#[tokio::test(flavor = "multi_thread")]
async fn retained_messages_are_relocated_before_their_segments_are_purged() {
    let cluster = Cluster::of(3)
        .set("log.retention_grace", "0s")
        .set("log.segment_size", "9MiB")
        .set("transaction.timeout", "10m")
        .start()
        .await;
    for (topic, kind) in [
        ("noise", MessageType::Normal),
        ("keep", MessageType::Normal),
        ("later", MessageType::Delay),
        ("orders", MessageType::Transaction),
    ] {
        cluster.topic_of(topic, 1, kind).await;
    }
    let due = wall_now().plus(Duration::from_secs(25));
    let mut kept = BTreeSet::new();
    for number in 0..5 {
        let (id, message) = of_type("keep", number, MessageType::Normal, None);
        send_until_stored(&cluster, &message).await;
        kept.insert(id);
    }
    let (later, message) = of_type("later", 10, MessageType::Delay, Some(due));
    send_until_stored(&cluster, &message).await;
    let (order, message) = of_type("orders", 11, MessageType::Transaction, None);
    let transaction = send_until_stored(&cluster, &message).await.transaction_id;
    let early = receive_one(&cluster, "audit", "keep").await;
    dead_letter(&cluster, "audit", "keep", &early).await;
    let held = receive_one(&cluster, "slow", "keep").await;

    let producer = cluster.producer("noise").with_bodies_of(FILLER_BODY);
    assert_eq!(producer.send(FILLER, 8).await, FILLER);
    let before = metrics(&cluster, "raftmq_log_floor_offset").await.expect("metrics");
    assert_eq!(before, [0; 3], "nothing has expired");
    for bases in segment_bases(&cluster) {
        assert!(bases.starts_with(&[0, SEGMENT, 2 * SEGMENT, 3 * SEGMENT]), "{bases:?}");
    }
    set_retention(&cluster, "noise", 1000).await;
    let (leader, _) = cluster.leader().await;
    leader.kill();
    let floor = wait_for_floor(&cluster, 4 * SEGMENT).await;
    leader.start();
    let floor = wait_for_floor(&cluster, floor).await;
    wait_for_purge(&cluster, floor).await;
    let relocated = metrics(&cluster, "raftmq_log_carried_bytes").await.expect("metrics");
    eprintln!("floor {floor}, relocated {relocated:?}");
    // Five plain messages (one is also the dead letter), a delayed one and a half message.
    assert!(relocated.iter().all(|bytes| (7 * 2000..MIB).contains(bytes)), "{relocated:?}");

    eventually("the transaction is committed", ELECTION, async || {
        let (leader, _) = cluster.leader().await;
        let commit = TransactionResolution::Commit;
        let ended = leader.rpc().end_transaction("orders", &transaction, commit).await;
        ended.map_err(|failure| failure.to_string())
    })
    .await;
    assert_receives(&cluster, "billing", "orders", &BTreeSet::from([order])).await;
    assert_receives(&cluster, "billing", "keep", &kept).await;
    assert_receives(&cluster, "billing", "%DLQ%audit", &BTreeSet::from([early.id])).await;
    // A message that is dead-lettered after its segment was purged outlives its topic's retention.
    dead_letter(&cluster, "slow", "keep", &held).await;
    admin(&cluster, "updateTopic -t keep --retentionMs 1000 --expireUnread true").await;
    eventually("the topic's messages expire", CATCH_UP, async || {
        match offset_range(&cluster, "keep").await {
            (5, 5) => Ok(()),
            ends => Err(format!("{ends:?}")),
        }
    })
    .await;
    assert_receives(&cluster, "billing", "%DLQ%slow", &BTreeSet::from([held.id])).await;
    assert_receives(&cluster, "billing", "later", &BTreeSet::from([later])).await;
    assert!(wall_now() >= due, "it was not early");
    cluster.finish().await;
}

/// Pulls the oldest messages while they are evicted. Each response must hold intact messages in
/// order, or report an illegal offset. Returns the number of messages and of illegal offsets.
async fn read_the_oldest(
    cluster: &Cluster,
    queue: &v2::MessageQueue,
    stop: watch::Receiver<bool>,
) -> (usize, usize) {
    let (leader, _) = cluster.leader().await;
    let rpc = leader.rpc();
    let mut first = 0;
    let mut intact = 0;
    let mut expired = 0;
    while !*stop.borrow() {
        match rpc.pull("slow", queue, first, POLL).await {
            Ok((messages, _)) => {
                let mut last = first - 1;
                for message in messages {
                    let properties = message.system_properties.expect("system properties");
                    let offset = properties.queue_offset.expect("it has one");
                    assert!(last < offset, "{offset} after {last}");
                    let number = tests::producer::message_of(&properties.message_id);
                    let number = number.expect("a test message");
                    assert!(message.body == body::of(number, FILLER_BODY), "{number} was changed");
                    last = offset;
                    intact += 1;
                }
                tokio::time::sleep(PAUSE).await;
            }
            Err(Failure::Rejected { code, message }) => {
                assert_eq!(code, ILLEGAL_OFFSET, "{message}");
                expired += 1;
                first = i64::try_from(offset_range(cluster, "noise").await.0).expect("in range");
            }
            // A leader change is irrelevant here.
            Err(Failure::NotDone { .. } | Failure::Unknown { .. }) => {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
    (intact, expired)
}

/// With `log.expire_unread`, `log.retention_bytes` holds while messages are sent and a consumer
/// reads the oldest ones.
#[tokio::test(flavor = "multi_thread")]
async fn size_limit_evicts_the_oldest_messages() {
    let cluster = Cluster::of(3)
        .set("log.segment_size", "9MiB")
        .set("log.retention_bytes", "27MiB")
        .set("log.expire_unread", "true")
        .start()
        .await;
    cluster.topic("noise", 1).await;
    let producer = cluster.producer("noise").with_bodies_of(FILLER_BODY);
    let queue = v2::MessageQueue {
        topic: Some(tests::rpc::resource("noise")),
        id: 0,
        ..Default::default()
    };
    let (stop, stopped) = watch::channel(false);
    let produce = async {
        assert_eq!(producer.send(FILLER, 8).await, FILLER);
        let floor = wait_for_floor(&cluster, 2 * SEGMENT).await;
        wait_for_purge(&cluster, floor).await;
        stop.send_replace(true);
    };
    let ((), (intact, expired)) = tokio::join!(produce, read_the_oldest(&cluster, &queue, stopped));
    eprintln!("{intact} messages were read during eviction, {expired} pulls came too late");
    assert!(intact > 0 && expired > 0, "{intact} {expired}");
    let (first, end) = offset_range(&cluster, "noise").await;
    assert_eq!(end, FILLER as u64);
    let left = end - first;
    let (leader, _) = cluster.leader().await;
    let in_files = |count| count * SEGMENT / FILLER_BODY as u64;
    assert!((in_files(1)..=in_files(3)).contains(&left), "{left} messages are left");
    let mut next = i64::try_from(FILLER as u64 - left).expect("in range");
    let end = i64::try_from(FILLER).expect("in range");
    while next < end {
        let (messages, to) = leader.rpc().pull("audit", &queue, next, POLL).await.expect("a pull");
        assert!(!messages.is_empty() && next < to, "{next} {to}");
        for message in messages {
            let id = message.system_properties.expect("system properties").message_id;
            let number = tests::producer::message_of(&id).expect("a test message");
            assert_eq!(message.body, body::of(number, FILLER_BODY));
        }
        next = to;
    }
    cluster.finish().await;
}
