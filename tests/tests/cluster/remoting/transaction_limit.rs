//! A topic at its limit of unresolved transactions, over both protocols.

use proto::remoting::Frame;
use proto::v2::{Code, MessageType};
use tests::cluster::DRAIN;
use tests::rpc::{DEADLINE, Rpc};
use tests::{Cluster, Failure, eventually, mqadmin};

use super::{TOPIC, open_served, send};

/// The unresolved transactions of one topic.
const LIMIT: u32 = 262_144;
const IN_FLIGHT: u32 = 1024;
const OTHER: &str = "payments";
const SYSTEM_BUSY: i32 = 2;

fn classic_half(topic: &str) -> Frame {
    send(topic, "x").with("i", "UNIQ_KEY\u{1}ID\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}absent")
}

async fn send_grpc_half(cluster: &Cluster, topic: &str) -> Result<(), Failure> {
    let (_, mut message) = cluster.producer(topic).next_message();
    let system = message.system_properties.as_mut().expect("system properties");
    system.message_type = MessageType::Transaction.into();
    Rpc::new(cluster.nameservers[0].address).send(&[message], DEADLINE).await.map(drop)
}

/// Sends half messages up to the limit, and decides none.
async fn fill(cluster: &Cluster) {
    let mut producer = open_served(cluster.nodes[0].addresses.client).await;
    for _ in 0..LIMIT / IN_FLIGHT {
        for _ in 0..IN_FLIGHT {
            producer.send(classic_half(TOPIC)).await;
        }

        let mut stored = 0;
        while stored < IN_FLIGHT {
            let frame = producer.next().await.expect("an open connection");
            if frame.is_response() {
                assert_eq!(frame.code, 0, "{}", frame.remark);
                stored += 1;
            }
        }
    }
}

fn assert_explains(refusal: &str) {
    for part in ["topic orders", "has 262144 unresolved", "limit of 524288", "mqadmin txResolve"] {
        assert!(refusal.contains(part), "{refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_full_of_parked_transactions_refuses_only_its_own_half_messages() {
    let plan = Cluster::of(1).set("transaction.timeout", "1s").set("transaction.max_age", "1s");
    let cluster = plan.start().await;
    for topic in [TOPIC, OTHER] {
        cluster.topic_of(topic, 1, MessageType::Transaction).await;
    }
    fill(&cluster).await;
    eventually("all transactions are parked", DRAIN, async || {
        let parked = cluster.nodes[0].metric("raftmq_transactions_parked").await;
        let are_all = parked.as_ref().is_ok_and(|parked| *parked >= f64::from(LIMIT));
        if are_all { Ok(()) } else { Err(format!("{parked:?}")) }
    })
    .await;

    let mut classic = open_served(cluster.nameservers[0].address).await;
    let refused = classic.call(classic_half(TOPIC)).await;
    assert_eq!(refused.code, SYSTEM_BUSY, "{}", refused.remark);
    assert_explains(&refused.remark);
    let refused = send_grpc_half(&cluster, TOPIC).await.expect_err("the topic is full");
    assert_eq!(refused.code(), i32::from(Code::TooManyRequests), "{refused}");
    assert_explains(&refused.to_string());

    // The remedy makes room for one more.
    let access_point = cluster.nameservers[0].address.to_string();
    let list = mqadmin::json(&cluster, &access_point, "txList -t orders --parked").await;
    let id = list["transactions"][0]["transaction_id"].as_str().expect("an id");
    mqadmin::json(&cluster, &access_point, &format!("txResolve -i {id} --rollback --yes")).await;
    classic.ok(classic_half(TOPIC)).await;
    assert_eq!(classic.call(classic_half(TOPIC)).await.code, SYSTEM_BUSY);

    classic.ok(classic_half(OTHER)).await;
    send_grpc_half(&cluster, OTHER).await.expect("another topic has room");
    cluster.finish().await;
}
