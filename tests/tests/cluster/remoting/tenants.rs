//! Tenant isolation over remoting: permissions of members, and resource limits.

use std::time::Duration;

use futures::future::join_all;
use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::process::peak_memory;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{GROUP, TOPIC, body, heartbeat, pop::pop, pull, send, until_served};

const NO_PERMISSION: i32 = 16;
const INVALID: i32 = 29;
const CHECK_TRANSACTION_STATE: i32 = 39;

/// A cluster with a topic, and the user `owner` with permissions on it.
async fn started() -> (Secured, Connection) {
    let secured = Secured::start(Cluster::of(1).set("transaction.timeout", "1s"), &[]).await;
    secured.admin(&format!("updateTopic -c DefaultCluster -t {TOPIC} -w 1")).await;
    secured.user("owner", &["Topic:orders*", "Group:billing"]).await;
    let mut owner = connect(&secured, "owner").await;
    until_served(&mut owner).await;
    (secured, owner)
}

/// To the NameServer, which forwards.
async fn connect(secured: &Secured, user: &str) -> Connection {
    let address = secured.cluster.nameservers[0].address;
    let mut connection = Connection::open(address).await.signing(user, &secret_key(user));
    eventually("the user is known", ELECTION, async || {
        let response = connection.call(Frame::new(106)).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    connection
}

async fn until_members(connection: &mut Connection, expected: Value) {
    eventually("the group has these members", ELECTION, async || {
        let list = connection.ok(Frame::new(38).with("consumerGroup", GROUP)).await;
        let members = &body(&list)["consumerIdList"];
        if *members == expected { Ok(()) } else { Err(members.to_string()) }
    })
    .await;
}

fn producer_heartbeat(groups: &[String]) -> Frame {
    let groups: Vec<Value> = groups.iter().map(|name| json!({ "groupName": name })).collect();
    Frame::new(34).with_body(json!({ "clientID": "p", "producerDataSet": groups }).to_string())
}

fn lock(topics: impl Iterator<Item = String>) -> Frame {
    let queues: Vec<Value> =
        topics.map(|topic| json!({ "topic": topic, "brokerName": "broker-a" })).collect();
    let body = json!({ "consumerGroup": GROUP, "clientId": "c", "mqSet": queues });
    Frame::new(41).with_body(body.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_takes_sub_on_the_topics_and_ends_with_it() {
    let (secured, mut owner) = started().await;
    secured.user("guest", &["Group:*"]).await;
    let mut guest = connect(&secured, "guest").await;
    owner.ok(heartbeat("owner")).await;
    let refused = guest.call(heartbeat("guest")).await;
    assert_eq!(refused.code, NO_PERMISSION);
    assert!(refused.remark.contains("Sub on Topic:orders"), "{}", refused.remark);
    until_members(&mut owner, json!(["owner"])).await;

    secured.admin("createAcl -s User:guest -r Topic:orders -a Sub -d Allow").await;
    eventually("the guest joins", ELECTION, async || {
        let response = guest.call(heartbeat("guest")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    until_members(&mut owner, json!(["guest", "owner"])).await;
    secured.admin("deleteAcl -s User:guest -r Topic:orders").await;
    until_members(&mut owner, json!(["owner"])).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_polls_and_the_membership_of_a_deleted_user_end() {
    let (secured, mut owner) = started().await;
    secured.user("leaver", &["Topic:orders", "Group:billing"]).await;
    let mut leaver = connect(&secured, "leaver").await;
    owner.ok(heartbeat("owner")).await;
    leaver.ok(heartbeat("leaver")).await;
    leaver.send(pull(0).with("sysFlag", 6).with("suspendTimeoutMillis", 20_000)).await;
    leaver.send(pop().with("pollTime", 20_000).with("initMode", 0)).await;
    eventually("the pull and the pop wait", ELECTION, async || {
        let polls = secured.cluster.nodes[0].metric("raftmq_long_polls").await;
        if matches!(polls, Ok(2.0..)) { Ok(()) } else { Err(format!("{polls:?}")) }
    })
    .await;

    secured.admin("deleteUser -u leaver").await;
    owner.ok(send(TOPIC, "x")).await;
    let mut responses = 0;
    while responses < 2 {
        let frame = leaver.next().await.expect("a frame");
        if frame.is_response() {
            assert_eq!(frame.code, NO_PERMISSION);
            responses += 1;
        }
    }
    owner.ok(pop().with("initMode", 0)).await;
    until_members(&mut owner, json!(["owner"])).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_checks_go_to_the_producers_that_may_publish() {
    const TRANSACTIONS: usize = 8;
    let (secured, mut owner) = started().await;
    secured.user("guest", &[]).await;
    let mut impostors = Vec::new();
    for _ in 0..100 {
        let mut impostor = connect(&secured, "guest").await;
        impostor.ok(producer_heartbeat(&["payments".to_owned()])).await;
        impostors.push(impostor);
    }
    for id in 0..TRANSACTIONS {
        let properties =
            format!("UNIQ_KEY\u{1}ID{id}\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}payments");
        owner.send(send(TOPIC, "x").with("i", properties)).await;
    }
    let checks = async {
        for _ in 0..TRANSACTIONS {
            while owner.next().await.expect("a frame").code != CHECK_TRANSACTION_STATE {}
        }
    };
    timeout(ELECTION, checks).await.expect("every transaction is checked");
    let log = secured.cluster.nameservers[0].process().log();
    assert!(!log.contains("CheckTransactionState"), "a check went to an impostor: {log}");
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_heartbeats_leave_room_for_other_users() {
    let (secured, mut owner) = started().await;
    secured.user("guest", &[]).await;
    let mut guests = vec![connect(&secured, "guest").await];
    let refused = guests[0].call(producer_heartbeat(&["g".repeat(1_000_000)])).await;
    assert!(refused.code == INVALID && refused.remark.contains("limit"), "{}", refused.code);

    let mut refusals = 0;
    for _ in 0..140 {
        let mut guest = connect(&secured, "guest").await;
        refusals +=
            usize::from(guest.call(producer_heartbeat(&["g".repeat(250_000)])).await.code != 0);
        guests.push(guest);
    }
    assert!(refusals > 0);
    owner.ok(producer_heartbeat(&["g".repeat(250_000)])).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_requests_are_bounded_and_those_of_strangers_are_not_read() {
    let (secured, mut owner) = started().await;
    let mut stranger = Connection::open(secured.cluster.nameservers[0].address).await;
    let many = |count: usize| lock((0..count).map(|n| format!("t{n}")));
    for request in [many(20_000), Frame::new(41).with_body("{")] {
        assert_eq!(stranger.call(request).await.code, NO_PERMISSION);
    }
    let refused = owner.call(many(20_000)).await;
    assert!(refused.remark.contains("limit of 8192"), "{}", refused.remark);

    // The permissions for these do not fit one header.
    let absent = (0..1000).map(|n| format!("{TOPIC}{n:0>120}"));
    let held = body(&owner.ok(lock(absent.chain([TOPIC.to_owned()]))).await);
    let queue = json!({ "topic": TOPIC, "brokerName": "broker-a", "queueId": 0 });
    assert_eq!(held["lockOKMQSet"], json!([queue]));
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_unfinished_frames_of_strangers_share_one_budget() {
    let (secured, mut owner) = started().await;
    let nameserver = &secured.cluster.nameservers[0];
    let peak = || peak_memory(nameserver.process().pid().expect("it runs")).expect("its status");
    let frame = Frame::new(310).with_body(vec![0; 15 << 20]);
    let unfinished = [&frame.encode_head().expect("a frame")[..], &frame.body[1..]].concat();
    let before = peak();
    let strangers = join_all((0..20).map(async |_| {
        let mut stranger = TcpStream::connect(nameserver.address).await.expect("it listens");
        // Most are not read.
        drop(timeout(Duration::from_secs(2), stranger.write_all(&unfinished)).await);
        stranger
    }))
    .await;
    owner.ok(send(TOPIC, &"x".repeat(1 << 20))).await;
    assert!(peak() - before < 96 << 20, "it grew by {} MiB", (peak() - before) >> 20);

    drop(strangers);
    let mut first =
        Connection::open(nameserver.address).await.signing("owner", &secret_key("owner"));
    first.ok(send(TOPIC, &"x".repeat(1 << 20))).await;
    secured.cluster.finish().await;
}
