//! Has the released broker write a data directory, a backup, a continuous backup and a tier bucket
//! with every kind of state.

use std::fs;
use std::path::Path;
use std::time::Duration;

use prost::Message as _;
use proto::clock::wall_now;
use proto::v2::{MessageType, TransactionResolution};
use tests::cluster::CATCH_UP;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use crate::check::level_5::auth_arguments;
use crate::check::{Expected, ack, backups, bucket_url, copy_directory, plan, receive};
use crate::steps::{LATEST, admin, message, released, send, wait_for};
use crate::{check, level_5, level_6, level_7, level_8, level_9, level_10, level_11};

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

pub(crate) async fn write(fixture: &Path) {
    let store = Scratch::new();
    let bucket = store.path().join("bucket");
    let tier = store.path().join("tier");
    let plan = plan().set("backup.url", &bucket_url(store.path())).set("backup.interval", "1s");
    let mut cluster = plan.set("tier.url", &format!("file://{}", tier.display())).lay_out().await;
    let node = cluster.nodes[0].clone();
    node.process().set_program(released(LATEST, "bin/broker"));
    let mut arguments = auth_arguments(&cluster, "audit");
    arguments.extend(["--set".into(), "backup.snapshot_interval=1s".into()]);
    arguments.extend(level_10::arguments_before_restore());
    node.process().set_extra(arguments);
    node.start();
    cluster.leader().await;
    let mut expected = Expected::default();
    let mut of_level_7 = check::level_7::Expected::default();
    expected.level_8 = Some(level_8::before_restore(&cluster, &tier).await);
    level_10::before_restore(&cluster).await;
    level_7::partial_restore(&cluster, &bucket, &mut of_level_7).await;
    level_8::after_restore(&cluster).await;
    cluster.topic("orders", 1).await;
    level_5::key_summary(&cluster).await;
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
    transactions(&cluster, &mut expected).await;
    for body in ["pending", "recalled", "to-recall"] {
        let sent = send(&cluster, message("reminders", MessageType::Delay, body)).await;
        expected.handles.insert(body.into(), sent.recall_handle);
    }
    node.rpc().recall("reminders", &expected.handles["recalled"]).await.expect("a recall");
    // Later changes are only in the data directory's log, but in the backup's state.
    admin(&cluster, "snapshotNow -b broker-a").await;
    deliveries(&cluster, &mut expected).await;
    admin(&cluster, "updateBrokerConfig -k log.retention_grace -v 0s").await;
    wait_for(&cluster, "topicStatus -t trimmed", "\"min_offset\":1").await;
    level_6::write(&mut cluster).await;
    expected.has_level_6 = true;
    level_7::write(&cluster).await;
    level_8::write(&cluster).await;
    expected.level_9 = Some(level_9::write(&cluster, &tier).await);
    expected.level_10 = Some(level_10::write(&cluster).await);
    level_11::write(&cluster).await;
    expected.has_level_11 = true;
    // These two come last, because a queue lock and a renewed delivery last only a minute.
    expected.level_5 = Some(level_5::write(&cluster).await);
    of_level_7.renewed_handle = level_7::confirmed_delivery(&cluster).await;
    expected.level_7 = Some(of_level_7);
    let listings: [&[&str]; 8] = [
        &LISTINGS,
        &level_5::LISTINGS,
        &level_6::LISTINGS,
        &level_7::LISTINGS,
        &level_8::LISTINGS,
        &level_9::LISTINGS,
        &level_10::LISTINGS,
        &level_11::LISTINGS,
    ];
    for line in listings.concat() {
        expected.listings.insert(line.into(), admin(&cluster, line).await);
    }
    let now = wall_now().0;
    eventually("the continuous backup is current", CATCH_UP, async || {
        let backups = backups(store.path()).await;
        let latest = backups[0]["restore_points"][0]["latest_ms"].as_u64();
        if latest > Some(now) { Ok(()) } else { Err(format!("{backups:?}")) }
    })
    .await;
    node.kill();
    for (from, to) in [(node.directory(), "data"), (&bucket, "bucket"), (&tier, "tier")] {
        copy_directory(from, &fixture.join(to));
    }
    node.start();
    cluster.leader().await;
    admin(&cluster, &format!("backup -b broker-a --to {}", fixture.join("backup").display())).await;
    expected.written_at_ms = wall_now().0;
    let expected = serde_json::to_vec(&expected).expect("JSON");
    fs::write(fixture.join("expected.json"), expected).expect("expected.json");
    node.stop().await;
    level_5::assert_has_key_summary(&cluster);
    level_9::assert_has_records(&cluster, &level_9::RECORDS);
    level_9::assert_has_records(&cluster, &level_10::RECORDS);
    level_9::assert_has_records(&cluster, &level_11::RECORDS);
    node.start();
    cluster.finish().await;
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
    // After a restore, a commit has no effect until the consumer group has pulled.
    rpc.pull("reader", &route[0], 0, Duration::ZERO).await.expect("a pull");
    rpc.update_offset("reader", &route[0], 3).await.expect("a commit");
    admin(cluster, "resetOffsetByTime -g rewound -t orders -b broker-a -q 0 -o 2 --yes").await;
}
