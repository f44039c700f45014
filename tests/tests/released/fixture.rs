//! Has the released broker write a data directory and a backup with every kind of state.

use std::fs;
use std::path::Path;

use jepsen::client::message::timestamp;
use prost::Message as _;
use proto::clock::wall_now;
use proto::v2::{self, MessageType, TransactionResolution};
use tests::cluster::CATCH_UP;
use tests::producer::normal_message;
use tests::rpc::DEADLINE;
use tests::{Cluster, eventually};

use crate::check::{CLIENT_ID, Expected, HOUR, ack, admin, plan, receive};

const LISTINGS: [&str; 14] = [
    "exportMetadata",
    "topicStatus -t orders",
    "topicStatus -t trimmed",
    "printMsg -t orders",
    "printMsg -t steps",
    "printMsg -t %DLQ%billing",
    "queryMsgByKey -t orders -k order-1",
    "consumerProgress -g billing",
    "consumerProgress -g warehouse",
    "consumerProgress -g rewound",
    "popInflight -g billing",
    "popInflight -g warehouse",
    "timerList -t reminders",
    "txList -t payments",
];

fn message(topic: &str, kind: MessageType, body: &'static str) -> v2::Message {
    let number = jepsen::Message::new(1, crc32fast::hash(body.as_bytes()));
    let mut message = normal_message(topic, number, body.into());
    message.user_properties.insert("region".into(), "eu".into());
    let system = message.system_properties.as_mut().expect("system properties");
    system.message_type = kind.into();
    (system.tag, system.keys) = (Some("red".into()), vec![body.into()]);
    match kind {
        MessageType::Fifo => system.message_group = Some(body[..1].into()),
        MessageType::Delay => system.delivery_timestamp = Some(timestamp(wall_now().plus(HOUR).0)),
        _ => {}
    }
    message
}

async fn send(cluster: &Cluster, message: v2::Message) -> v2::SendResultEntry {
    cluster.nodes[0]
        .rpc()
        .beside(CLIENT_ID)
        .send(&[message], DEADLINE)
        .await
        .expect("a send")
        .remove(0)
}

pub(crate) async fn write(broker: &Path, fixture: &Path) {
    let cluster = plan().lay_out().await;
    let node = &cluster.nodes[0];
    node.process().set_program(broker.to_owned());
    node.start();
    cluster.leader().await;
    cluster.topic("orders", 1).await;
    for line in [
        "updateTopic -t steps -w 1 -a +message.type=FIFO",
        "updateTopic -t reminders -w 1 -a +message.type=DELAY",
        "updateTopic -t payments -w 1 -a +message.type=TRANSACTION",
        "updateTopic -t trimmed -w 1 --retentionMs 1000",
        "sendMessage -t trimmed -p expired",
        "updateTopic -t deleted -w 1",
        "deleteTopic -t deleted --yes",
        "updateSubGroup -g billing -r 5",
        "updateSubGroup -g warehouse -o true",
        "updateSubGroup -g rewound",
        "updateSubGroup -g disabled -s false",
        "updateQuota -t orders --messages 1000",
        "updateBrokerConfig -b broker-a -k log.retention_time -v 48h",
    ] {
        admin(&cluster, line).await;
    }
    let mut expected = Expected::default();
    transactions(&cluster, &mut expected).await;
    for body in ["pending", "recalled", "to-recall"] {
        let sent = send(&cluster, message("reminders", MessageType::Delay, body)).await;
        expected.handles.insert(body.into(), sent.recall_handle);
    }
    node.rpc().recall("reminders", &expected.handles["recalled"]).await.expect("a recall");
    // The data directory has the deliveries in its log alone, the backup has them in its state.
    admin(&cluster, "snapshotNow -b broker-a").await;
    deliveries(&cluster, &mut expected).await;
    wait_for(&cluster, "topicStatus -t trimmed", "\"min_offset\":1").await;
    for line in LISTINGS {
        expected.listings.insert(line.into(), admin(&cluster, line).await);
    }
    node.kill();
    let copy = std::process::Command::new("cp")
        .arg("-a")
        .arg(node.directory())
        .arg(fixture.join("data"))
        .status();
    assert!(copy.expect("cp runs").success());
    node.start();
    cluster.leader().await;
    admin(&cluster, &format!("backup -b broker-a --to {}", fixture.join("backup").display())).await;
    expected.written_at_ms = wall_now().0;
    let expected = serde_json::to_vec(&expected).expect("JSON");
    fs::write(fixture.join("expected.json"), expected).expect("expected.json");
    cluster.finish().await;
}

async fn wait_for(cluster: &Cluster, line: &str, text: &str) {
    eventually(line, CATCH_UP, async || {
        let output = admin(cluster, line).await.to_string();
        if output.contains(text) { Ok(()) } else { Err(output) }
    })
    .await;
}

async fn transactions(cluster: &Cluster, expected: &mut Expected) {
    let configure = async |key: &str, value: &str| {
        admin(cluster, &format!("updateBrokerConfig -b broker-a -k transaction.{key} -v {value}"))
            .await;
    };
    let mut begin = async |body: &'static str| {
        let sent = send(cluster, message("payments", MessageType::Transaction, body)).await;
        expected.handles.insert(body.into(), sent.transaction_id.clone());
        sent.transaction_id
    };
    // Too old at its first check.
    configure("timeout", "3s").await;
    configure("max_age", "2s").await;
    let parked = begin("parked").await;
    wait_for(cluster, "txList --parked", &parked).await;
    configure("max_age", "72h").await;
    configure("timeout", "30m").await;
    begin("open").await;
    let rpc = cluster.nodes[0].rpc();
    for (body, resolution) in [
        ("committed", TransactionResolution::Commit),
        ("rolled-back", TransactionResolution::Rollback),
    ] {
        rpc.end_transaction("payments", &begin(body).await, resolution).await.expect("resolved");
    }
}

async fn deliveries(cluster: &Cluster, expected: &mut Expected) {
    let rpc = cluster.nodes[0].rpc();
    let bodies = ["order-0", "order-1", "order-2", "order-3", "order-4", "order-5"];
    let orders = bodies.map(|body| message("orders", MessageType::Normal, body));
    expected.first_order = orders[0].encode_to_vec();
    for order in orders {
        send(cluster, order).await;
    }
    let held = receive(cluster, ("billing", "orders"), 5, &bodies[..5]).await;
    expected.handles.insert("order-0".into(), held[0].handle.clone());
    ack(cluster, ("billing", "orders"), &held[1].handle).await;
    for delivery in &held[3..] {
        rpc.give_up("billing", "orders", delivery.entry()).await.expect("a dead letter");
    }
    admin(cluster, "dlqRedrive -g billing -m 1").await;

    for body in ["a-0", "a-1", "a-2", "b-0", "b-1"] {
        send(cluster, message("steps", MessageType::Fifo, body)).await;
    }
    for body in ["a-0", "b-0"] {
        let held = receive(cluster, ("warehouse", "steps"), 1, &[body]).await;
        expected.handles.insert(body.into(), held[0].handle.clone());
    }

    let route = rpc.query_route("orders").await.expect("a route");
    rpc.update_offset("reader", &route[0], 3).await.expect("a commit");
    admin(cluster, "resetOffsetByTime -g rewound -t orders -b broker-a -q 0 -o 2 --yes").await;
}
