//! Clients that do not read, or that ask for too much: a node's memory, and a bystander.

use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use proto::v2::{self, messaging_service_client::MessagingServiceClient};
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::rpc::resource;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually};
use tokio::time::timeout;

use super::compression::receive_request;
use super::messages::records;
use super::pulls::{connect, long_poll, next_response, started, until_waiting};
use super::sends::pipeline;
use super::{TOPIC, open_served, pull, send, until_served};

const MIB: u64 = 1 << 20;
const UNWRITTEN: &str = "raftmq_receive_bytes_in_progress";

/// Stores more than one full response.
async fn with_backlog(cluster: &Cluster) -> Connection {
    let mut client = started(cluster, 0).await;
    for _ in 0..40 {
        client.ok(send(TOPIC, &"x".repeat(120_000))).await;
    }
    client
}

async fn stalled_consumers(address: SocketAddr, count: usize, pulls: usize) -> Vec<Connection> {
    let stall = async |_| {
        let mut consumer = Connection::open(address).await;
        for _ in 0..pulls {
            consumer.send(pull(0)).await;
        }
        consumer
    };
    join_all((0..count).map(stall)).await
}

async fn until(goal: &str, value: impl AsyncFn() -> anyhow::Result<f64>, holds: fn(f64) -> bool) {
    eventually(goal, CATCH_UP, async || match value().await {
        Ok(value) if holds(value) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_consumers_that_do_not_read_stay_within_the_limit() {
    let cluster = Cluster::of(1).start().await;
    let mut bystander = with_backlog(&cluster).await;
    let node = &cluster.nodes[0];
    let before = node.peak_memory().unwrap();
    let stalled = stalled_consumers(node.addresses.client, 20, 16).await;
    let delivered = async || node.metric("raftmq_delivered_messages_total").await;
    until("the pulls are served", delivered, |messages| messages >= 900.0).await;
    for _ in 0..20 {
        assert!(!records(bystander.ok(pull(0)).await.body).is_empty());
    }
    let growth = (node.peak_memory().unwrap() - before) / MIB;
    assert!(growth < 256, "{growth} MiB");
    assert!(node.metric(UNWRITTEN).await.unwrap() > 1e7);
    drop(stalled);
    until("their bytes are released", async || node.metric(UNWRITTEN).await, |it| it == 0.0).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_connections_are_closed_when_the_node_needs_their_memory() {
    let cluster = Cluster::of(1).set("limits.receive_bytes", "32MiB").start().await;
    let mut bystander = with_backlog(&cluster).await;
    let node = &cluster.nodes[0];
    let _stalled = stalled_consumers(node.addresses.client, 4, 200).await;
    until("the budget fills", async || node.metric(UNWRITTEN).await, |it| it > 21e6).await;
    bystander.ok(pull(0)).await;
    node.says(0, "a client does not read its responses").await;
    until("memory is free again", async || node.metric(UNWRITTEN).await, |it| it < 21e6).await;
    bystander.ok(pull(0)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_pull_without_free_memory_gets_a_retry_response() {
    const RETRY_IMMEDIATELY: i32 = 20;
    let cluster = Cluster::of(1).set("limits.receive_bytes", "8MiB").start().await;
    let mut producer = started(&cluster, 0).await;
    let mut consumer = connect(&cluster.nodes[0]).await;
    for _ in 0..16 {
        consumer.send(long_poll(0)).await;
    }
    until_waiting(&cluster.nodes[0], 16).await;
    producer.ok(send(TOPIC, &"x".repeat(3 << 20))).await;
    for _ in 0..16 {
        let response = next_response(&mut consumer).await;
        assert!(matches!(response.code, 0 | RETRY_IMMEDIATELY), "{}", response.remark);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_consumer_that_does_not_read_stalls_no_other_at_its_name_server() {
    let cluster = Cluster::of(1).start().await;
    with_backlog(&cluster).await;
    let name_server = &cluster.nameservers[0];
    let rpc = cluster.nameservers[0].rpc();
    let request = receive_request(&rpc).await;
    let pull = v2::PullMessageRequest {
        group: Some(resource("stalled")),
        message_queue: request.message_queue.clone(),
        batch_size: 32,
        ..Default::default()
    };
    let mut stalled = MessagingServiceClient::new(rpc.apart("stalled").signed_channel());
    let mut unread = Vec::new();
    for count in 1..=32 {
        unread.push(stalled.pull_message(pull.clone()).await.expect("a stream"));
        eventually("the leader has responded", CATCH_UP, async || {
            let pulls = crate::follower_reads::pulls(&cluster.nodes[0]).await;
            if pulls >= count { Ok(()) } else { Err(pulls.to_string()) }
        })
        .await;
    }
    assert!(!rpc.receive(request, Duration::from_secs(10)).await.expect("a response").is_empty());
    let held = async || name_server.metric("raftmq_namesrv_receive_bytes_in_progress").await;
    until("the responses count", &held, |bytes| bytes > 64e6).await;
    drop(unread);
    until("they are released", held, |bytes| bytes == 0.0).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_sends_while_nothing_commits_stays_within_the_limit() {
    let cluster = Cluster::of(3).set("limits.send_bytes", "16MiB").start().await;
    started(&cluster, 0).await;
    let node = cluster.followers().await.remove(0);
    let others = || cluster.nodes.iter().filter(|it| it.id != node.id);
    let mut bystander = connect(&node).await;
    let before = node.peak_memory().unwrap();
    others().for_each(|it| it.pause());
    let request = send(TOPIC, &"x".repeat(1 << 20));
    let burst = async |_| {
        let mut producer = Connection::open(node.addresses.client).await;
        for _ in 0..30 {
            producer.send(request.clone()).await;
        }
    };
    let _backpressure = timeout(Duration::from_secs(4), join_all((0..16).map(burst))).await;
    bystander.ok(proto::remoting::Frame::new(106)).await;
    let growth = (node.peak_memory().unwrap() - before) / MIB;
    others().for_each(|it| it.resume());
    assert!(growth < 128, "{growth} MiB");
    cluster.finish().await;
}

/// Each send has a lane of its own, and so a retry of its own when its round has failed.
async fn small_sends_of_many_producers_stay_within_the_limit(at_leader: bool) {
    const PRODUCERS: usize = 100;
    const QUEUES: u32 = 256;
    /// Five times `limits.send_bytes`, as in the manual's sum.
    const LIMIT_MIB: u64 = 320;
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, QUEUES).await;
    let leader = cluster.leader().await.0;
    let node = if at_leader { leader } else { cluster.followers().await.remove(0) };
    let producers = (0..PRODUCERS).map(|_| open_served(node.addresses.client));
    let mut producers = join_all(producers).await;
    let before = node.peak_memory().unwrap();
    let others = || cluster.nodes.iter().filter(|it| it.id != node.id);
    others().for_each(|it| it.pause());
    let requests = Vec::from_iter((0..QUEUES).map(|queue| send(TOPIC, "x").with("e", queue)));
    let bursts = producers.iter_mut().map(|producer| pipeline(producer, requests.clone()));
    let responses = join_all(bursts).await.concat();
    let growth = (node.peak_memory().unwrap() - before) / MIB;
    others().for_each(|it| it.resume());
    assert!(responses.iter().all(|response| response.code != 0), "acknowledged without a quorum");
    println!("{} sends took {growth} MiB", responses.len());
    assert!(growth < LIMIT_MIB, "{growth} MiB");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_producers_at_a_leader_that_commits_nothing_stay_within_the_limit() {
    small_sends_of_many_producers_stay_within_the_limit(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_producers_at_a_follower_without_a_leader_stay_within_the_limit() {
    small_sends_of_many_producers_stay_within_the_limit(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_forwards_more_polls_than_one_connection_holds() {
    let cluster = Cluster::of(1).alone().start().await;
    started(&cluster, 1).await;
    let address = cluster.nameservers[0].address;
    let mut consumers = Vec::new();
    for round in 1..=17 {
        let mut consumer = Connection::open(address).await;
        for _ in 0..1000 {
            consumer.send(long_poll(1)).await;
        }
        consumers.push(consumer);
        until_waiting(&cluster.nodes[0], round * 1000).await;
    }
    Connection::open(address).await.ok(pull(0)).await;
    let forwarded = cluster.nameservers[0].metric("raftmq_namesrv_forwarded_polls").await;
    assert_eq!(forwarded.unwrap(), 17_000.0);
    drop(consumers);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_user_cannot_take_all_long_polls_through_any_access_point() {
    let secured = Secured::start(Cluster::of(1).set("limits.long_polls", "20"), &[]).await;
    let node = &secured.cluster.nodes[0];
    secured.admin(&format!("updateTopic -c DefaultCluster -t {TOPIC} -w 1")).await;
    let open = async |address, user| {
        let mut connection = Connection::open(address).await.signing(user, &secret_key(user));
        until_served(&mut connection).await;
        connection
    };
    for user in ["greedy", "modest"] {
        secured.user(user, &["Topic:orders", "Group:billing"]).await;
    }
    let mut greedy = [
        open(node.addresses.client, "greedy").await,
        open(secured.cluster.nameservers[0].address, "greedy").await,
    ];
    let mut modest = open(node.addresses.client, "modest").await;
    for nth in 0..18 {
        greedy[nth % 2].send(long_poll(0)).await;
    }
    until_waiting(node, 18).await;
    for connection in &mut greedy {
        assert!(connection.call(long_poll(0)).await.remark.contains("this user's share"));
    }
    modest.send(long_poll(0)).await;
    until_waiting(node, 19).await;
    greedy[0].ok(send(TOPIC, "x")).await;
    assert_eq!(records(next_response(&mut modest).await.body).len(), 1);
    secured.cluster.finish().await;
}
