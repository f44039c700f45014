//! Follower reads: pulls and queries that a replica serves from its applied state.

use std::time::Duration;

use jepsen::Outcome;
use proto::admin::query_messages_request::{By, Reading};
use proto::admin::{QueryMessagesRequest, QueueChoice, QueuePlace, StoredMessage};
use proto::v2;
use tests::node::Node;
use tests::{Cluster, Failure};

use crate::pull::pull_all;

const ILLEGAL_OFFSET: i32 = 40019;
const NO_WAIT: Duration = Duration::ZERO;
const WAIT: Duration = Duration::from_secs(10);

/// The number of pulls that this node served locally.
pub(super) async fn pulls(node: &Node) -> u64 {
    served(node, "pull").await
}

/// The number of calls of this RPC that the node served locally.
async fn served(node: &Node, rpc: &str) -> u64 {
    let page = tests::http::get_async(node.addresses.metrics, "/metrics").await.expect("a page");
    let label = format!("\"{rpc}\"");
    let of_rpc = page.lines().filter(|l| l.contains("_total{") && l.contains(&label));
    of_rpc.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

async fn look_up(
    node: &Node,
    by: By,
    from_ms: u64,
    reading: Reading,
) -> Result<Vec<StoredMessage>, String> {
    let request = QueryMessagesRequest {
        topic: "orders".into(),
        by: Some(by),
        from_ms,
        reading: reading.into(),
        ..Default::default()
    };
    let response =
        node.rpc().admin().query_messages(request).await.expect("a response").into_inner();
    match response.error {
        None => Ok(response.messages),
        Some(error) => Err(error.message),
    }
}

async fn queue(node: &Node, topic: &str) -> v2::MessageQueue {
    node.rpc().query_route(topic).await.expect("the topic exists").remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_serves_pulls_and_forwards_offsets_beyond_its_end() {
    let cluster = Cluster::of(3).set("read.mode", "follower").start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders");
    assert_eq!(producer.send(300, 16).await, 300);
    cluster.replicas_agree().await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let queue = queue(&follower, "orders").await;
    let rpc = follower.rpc();

    assert_eq!(pull_all(&rpc, "audit", &queue).await.len(), 300);
    assert!(pulls(&follower).await > 0, "the follower served no pull");
    assert_eq!(pulls(&leader).await, 0, "a pull was forwarded to the leader");

    // A long poll on the follower is woken by a new message.
    let waiting = follower.rpc();
    let polled_queue = queue.clone();
    let waits = tokio::spawn(async move { waiting.pull("audit", &polled_queue, 300, WAIT).await });
    assert_eq!(producer.send_one().await, Outcome::Done);
    let (messages, next) = waits.await.expect("it finishes").expect("a response");
    assert_eq!((messages.len(), next), (1, 301));
    assert_eq!(pulls(&leader).await, 0);

    // An offset beyond the follower's end may only mean that it lags, so the leader decides.
    match rpc.pull("audit", &queue, 400, NO_WAIT).await {
        Err(Failure::Rejected { code, .. }) => assert_eq!(code, ILLEGAL_OFFSET),
        other => panic!("{other:?}"),
    }
    assert!(pulls(&leader).await > 0, "the pull was not forwarded");
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_serves_all_pulls_by_default() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    assert_eq!(cluster.producer("orders").send(20, 4).await, 20);
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let queue = queue(&follower, "orders").await;
    assert_eq!(pull_all(&follower.rpc(), "audit", &queue).await.len(), 20);
    assert!(pulls(&leader).await > 0);
    assert_eq!(pulls(&follower).await, 0);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

/// A message's location and body. The other fields depend on the node that responds.
fn location(stored: &StoredMessage) -> (u32, u64, u64, u64, &[u8]) {
    let body = stored.message.as_ref().map_or(&[][..], |message| &message.body[..]);
    (stored.queue_id, stored.offset, stored.stored_ms, stored.log_offset, body)
}

/// Looks a message up by id, key, time and offset.
async fn assert_found_by_all_queries(node: &Node, stored: &StoredMessage, reading: Reading) {
    let system = stored.message.as_ref().and_then(|m| m.system_properties.clone());
    let queue_id = stored.queue_id;
    let offset = stored.offset;
    let lookups = [
        (By::MessageId(system.expect("system properties").message_id), 0),
        (By::Key("a key".into()), 0),
        (By::Any(QueueChoice { queue_id: Some(queue_id) }), stored.stored_ms),
        (By::Place(QueuePlace { queue_id, offset }), 0),
    ];
    for (by, from_ms) in lookups {
        let found = look_up(node, by.clone(), from_ms, reading).await.expect("it is found");
        assert!(found.iter().any(|one| location(one) == location(stored)), "{by:?}: {found:?}");
    }
}

/// Sends one message with a key, and finds it at the leader.
async fn stored(cluster: &Cluster) -> StoredMessage {
    let producer = cluster.producer("orders");
    let (number, mut message) = producer.next_message();
    message.system_properties.as_mut().expect("system properties").keys.push("a key".into());
    producer.attempt(number, &message).await.expect("it is stored");
    cluster.replicas_agree().await;
    let (leader, _) = cluster.leader().await;
    let by = By::Key("a key".into());
    look_up(&leader, by, 0, Reading::Latest).await.expect("it is found").remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_serves_queries_that_request_applied_state() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let stored = stored(&cluster).await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let queries = async |node: &Node| served(node, "query").await;
    let before = queries(&leader).await;

    assert_found_by_all_queries(&follower, &stored, Reading::Applied).await;
    assert_eq!(queries(&leader).await, before, "a query was forwarded to the leader");
    assert!(queries(&follower).await >= 4, "the follower served no query");

    // A miss on the follower may only mean that it lags, so the leader decides.
    let beyond = By::Place(QueuePlace { queue_id: 0, offset: 100 });
    assert_eq!(look_up(&follower, beyond, 0, Reading::Applied).await, Ok(vec![]));
    assert_eq!(queries(&leader).await, before + 1, "the query was not forwarded");

    // Other read consistencies are served by the leader.
    let own = queries(&follower).await;
    for reading in [Reading::Unspecified, Reading::Latest] {
        assert_found_by_all_queries(&follower, &stored, reading).await;
    }
    assert_eq!(queries(&follower).await, own);
    assert_eq!(queries(&leader).await, before + 9);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_read_mode_serves_queries_unless_latest_is_requested() {
    let cluster = Cluster::of(3).set("read.mode", "follower").start().await;
    cluster.topic("orders", 1).await;
    let stored = stored(&cluster).await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    let queries = async |node: &Node| served(node, "query").await;
    let before = queries(&leader).await;
    assert_found_by_all_queries(&follower, &stored, Reading::Unspecified).await;
    assert_eq!(queries(&leader).await, before, "a query was forwarded to the leader");
    assert_found_by_all_queries(&follower, &stored, Reading::Latest).await;
    assert_eq!(queries(&leader).await, before + 4);

    let id = stored.offset.to_string();
    let broker = follower.addresses.client.to_string();
    let command = format!("queryMsgByOffset -t orders -b broker-a -i 0 -o {id} --applied");
    let (code, text) = tests::mqadmin::run(&cluster, &broker, &command, tests::mqadmin::SOON).await;
    assert!(code == 0 && text.contains("a key"), "{code}: {text}");
    assert_eq!(queries(&leader).await, before + 4);
    cluster.finish_with_everything_received("orders", &["billing"]).await;
}
