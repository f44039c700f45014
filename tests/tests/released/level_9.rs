//! Has the released broker write the state that feature level 9 added to a single broker group.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;

use broker_state::store::{Family, Kv, Rocks, RocksConfig};
use prost::Message as _;
use proto::v2::{self, MessageType, TransactionResolution};
use tests::cluster::CATCH_UP;
use tests::damage::flip;
use tests::{Cluster, eventually};

use crate::check::level_5::{classic_send, connect};
use crate::check::level_9::{
    AFTER_GROWTH, DEDUPLICATING, Expected, RecordedSend, assert_held, classic_with_keys,
    receive_all,
};
use crate::check::{ack, receive};
use crate::level_8::{object_with, skip_object, wait_for_count};
use crate::steps::{admin, message, send};

/// The messages of `grown` from before it got a second queue. The letter is the message group.
const BEFORE_GROWTH: [&str; 6] = ["c-0", "d-0", "e-0", "f-0", "g-0", "h-0"];

pub(crate) const LISTINGS: [&str; 7] = [
    "topicStatus -t by-id",
    "topicStatus -t by-keys",
    "topicStatus -t by-property",
    "timerList -t keyed-timers",
    "txList -t keyed-halves",
    "topicStatus -t grown",
    "printMsg -t replayed",
];

/// The prefixes in `docs/protocol/keys.md` of wide tickets, tombstones, deduplication keys,
/// finished hand-overs and placements.
pub(crate) const RECORDS: [u8; 5] = [0x3a, 0x47, 0x51, 0x52, 0x53];

/// Checks that the state has a record with each prefix. The broker must have stopped.
pub(crate) fn assert_has_records(cluster: &Cluster, prefixes: &[u8]) {
    let config = RocksConfig::new(cluster.nodes[0].directory().join("state"));
    let store = Rocks::open_read_only(&config).expect("the state");

    for &prefix in prefixes {
        let mut found = false;
        let mut visit = |_: &[u8], _: &[u8]| {
            found = true;
            Ok(ControlFlow::Break(()))
        };
        store.scan(Family::State, &[prefix], &[prefix + 1], &mut visit).expect("a scan");
        assert!(found, "the state has no record {prefix:#04x}");
    }
}

pub(crate) async fn record_send(cluster: &Cluster, message: v2::Message) -> RecordedSend {
    RecordedSend {
        message: message.encode_to_vec(),
        response: send(cluster, message).await.encode_to_vec(),
    }
}

pub(crate) async fn write(cluster: &Cluster, tier: &Path) -> Expected {
    let mut expected = Expected { held_handles: hand_over(cluster).await, ..Expected::default() };
    expired_key(cluster, &mut expected).await;
    keys_of_messages(cluster, &mut expected).await;
    keys_of_pending_messages(cluster, &mut expected).await;
    resent_message(cluster).await;
    skipped_block(cluster, tier).await;

    admin(cluster, "updateSubGroup -g deleted -s false").await;
    admin(cluster, "deleteSubGroup -g deleted --yes").await;

    expected
}

/// Sends a message with a property and three keys, which are unsorted and include a space.
async fn send_keyed(cluster: &Cluster, mut message: v2::Message, expected: &mut Expected) {
    let body = String::from_utf8_lossy(&message.body).into_owned();
    message.user_properties.insert("order".into(), "7".into());
    let system = message.system_properties.as_mut().expect("system properties");
    system.keys = vec!["order 7".into(), body.clone(), "line-2".into()];

    expected.sends.insert(body, record_send(cluster, message).await);
}

/// Comes before the other keys, because the metric counts those of all topics.
async fn expired_key(cluster: &Cluster, expected: &mut Expected) {
    admin(cluster, "updateTopic -t brief -w 1 --dedupKey keys --dedupWindow 10s").await;
    send_keyed(cluster, message("brief", MessageType::Normal, "expired-key"), expected).await;

    for count in [1.0, 0.0] {
        eventually(&format!("the window has {count} keys"), CATCH_UP, async || {
            match cluster.nodes[0].metric("raftmq_dedup_keys").await {
                Ok(keys) if keys == count => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
}

async fn keys_of_messages(cluster: &Cluster, expected: &mut Expected) {
    for (topic, key) in DEDUPLICATING.into_iter().zip(["id", "keys", "property:order"]) {
        let flags = format!("--dedupKey {key} --dedupWindow 24h --dedupMaxKeys 1000");
        admin(cluster, &format!("updateTopic -t {topic} -w 1 {flags}")).await;

        send_keyed(cluster, message(topic, MessageType::Normal, topic), expected).await;
        connect(cluster).await.ok(classic_with_keys(topic)).await;
    }
}

/// Keys that a timer and an open half message hold, and those of two ended transactions.
async fn keys_of_pending_messages(cluster: &Cluster, expected: &mut Expected) {
    for (topic, kind) in [("keyed-timers", "DELAY"), ("keyed-halves", "TRANSACTION")] {
        let flags = format!("-a +message.type={kind} --dedupKey keys --dedupWindow 24h");
        admin(cluster, &format!("updateTopic -t {topic} -w 1 {flags}")).await;
    }

    send_keyed(cluster, message("keyed-timers", MessageType::Delay, "keyed-timer"), expected).await;
    for body in ["keyed-commit", "keyed-rollback", "keyed-open"] {
        send_keyed(cluster, message("keyed-halves", MessageType::Transaction, body), expected)
            .await;
    }

    let rpc = cluster.nodes[0].rpc();
    for (body, resolution) in [
        ("keyed-commit", TransactionResolution::Commit),
        ("keyed-rollback", TransactionResolution::Rollback),
    ] {
        let transaction = expected.sends[body].response().transaction_id;
        rpc.end_transaction("keyed-halves", &transaction, resolution).await.expect("resolved");
    }
}

/// `current` finishes a hand-over, and `lagging` waits in it. Returns the latter's receipt handles.
async fn hand_over(cluster: &Cluster) -> Vec<String> {
    admin(cluster, "updateTopic -t grown -w 1 -a +message.type=FIFO").await;
    admin(cluster, "updateSubGroup -g current -o true").await;
    admin(cluster, "updateSubGroup -g lagging -o true").await;
    let send_and_consume = async |bodies: &[&'static str]| {
        for body in bodies {
            send(cluster, message("grown", MessageType::Fifo, body)).await;
        }
        for delivery in receive_all(cluster, "current", "grown", bodies).await {
            ack(cluster, ("current", "grown"), &delivery.handle).await;
        }
    };

    send_and_consume(&BEFORE_GROWTH).await;
    let held = receive_all(cluster, "lagging", "grown", &BEFORE_GROWTH).await;

    admin(cluster, "updateTopic -t grown -w 2").await;
    send_and_consume(&AFTER_GROWTH).await;
    assert_held(cluster, "lagging", "grown").await;

    held.into_iter().map(|delivery| delivery.handle).collect()
}

async fn resent_message(cluster: &Cluster) {
    cluster.topic("replayed", 1).await;
    send(cluster, message("replayed", MessageType::Normal, "replayed")).await;
    let held = receive(cluster, ("replayers", "replayed"), 1, &["replayed"]).await;
    ack(cluster, ("replayers", "replayed"), &held[0].handle).await;

    admin(cluster, "resendMessage -g replayers -t replayed -b broker-a -q 0 -o 0").await;
}

/// A topic with a local time of its own, whose object has a corrupt block and an intact one.
async fn skipped_block(cluster: &Cluster, tier: &Path) {
    const CORRUPT: &str = "corrupt-block";
    const INTACT: &str = "intact-block";

    admin(cluster, "updateTopic -t corrupted -w 2 --retentionMs forever").await;
    let mut connection = connect(cluster).await;
    connection.ok(classic_send("corrupted", 0, CORRUPT)).await;
    connection.ok(classic_send("corrupted", 1, INTACT)).await;
    admin(cluster, "updateTopic -t corrupted --localTime 1s").await;
    wait_for_count(cluster, "corrupted", "offloaded_messages", 2).await;

    let object = object_with(tier, CORRUPT);
    assert_eq!(object, object_with(tier, INTACT));
    let bytes = fs::read(&object).expect("an object");
    let position = bytes.windows(CORRUPT.len()).position(|window| window == CORRUPT.as_bytes());
    flip(&object, position.expect("the body") as u64);

    skip_object(cluster, tier, &object).await;
}
