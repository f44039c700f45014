//! Has the released broker write the state that feature levels 2 to 5 added.

use std::fs;
use std::ops::ControlFlow;

use broker_state::{
    machine::QueueLocks,
    store::{Family, Kv, Rocks, RocksConfig},
};
use proto::remoting::{Frame, Ticket};
use proto::v2::{self, MessageType};
use serde_json::json;
use tests::cluster::CATCH_UP;
use tests::producer::normal_message;
use tests::rpc::resource;
use tests::{Cluster, eventually};

use crate::check::level_5::{
    CLASSIC, Expected, KEY_BLOCKS, USERS, classic_send, connect, lock, receive_lite, retried,
};
use crate::check::{CLIENT_ID, ack, receive};
use crate::steps::{admin, classic_commit, message, send};

pub(crate) const LISTINGS: [&str; 6] = [
    "listLiteTopics -p chat -g gateway",
    "topicStatus -t chat",
    "topicStatus -t jobs",
    "printMsg -t jobs",
    "printMsg -t %DLQ%classic",
    "consumerProgress -g classic -t legacy",
];

/// With their keys, more than a block can have and still be merged with its neighbours.
const LARGE_BLOCK_MESSAGES: u32 = 130;
const KEYS_PER_MESSAGE: usize = 254;

/// Seals the first blocks of the key index, so that a summary follows. The
/// last but one is large: a summary whose blocks were merged into one is deleted.
pub(crate) async fn key_summary(cluster: &Cluster) {
    admin(cluster, "updateTopic -t indexed -w 1").await;
    let keyed = |number, keys| {
        let mut message = normal_message("indexed", jepsen::Message::new(3, number), "k".into());
        message.system_properties.as_mut().expect("system properties").keys = keys;
        message
    };
    for (number, block) in (0..).zip(0..KEY_BLOCKS) {
        send(cluster, keyed(number, vec![format!("block-{block}")])).await;
        if block == KEY_BLOCKS - 2 {
            for filler in 1..=LARGE_BLOCK_MESSAGES {
                let keys = (0..KEYS_PER_MESSAGE).map(|key| key.to_string()).collect();
                send(cluster, keyed(filler << 8, keys)).await;
            }
        }
        flush_state(cluster).await;
    }
}

/// A flush seals a block. It comes after 65,536 units of work, and unlocking a queue is the unit
/// that leaves the least behind.
async fn flush_state(cluster: &Cluster) {
    const WORK: usize = 65_536;
    let queue = json!({ "topic": "x", "brokerName": "broker-a", "queueId": 0 });
    let queues = vec![queue; QueueLocks::MAX_QUEUES];
    let body = json!({ "consumerGroup": CLASSIC, "clientId": CLIENT_ID, "mqSet": queues });
    let unlock = Frame::new(42).with_body(body.to_string());
    let mut connection = connect(cluster).await;
    for _ in 0..WORK / QueueLocks::MAX_QUEUES {
        connection.ok(unlock.clone()).await;
    }
}

/// The broker must have stopped.
pub(crate) fn assert_has_key_summary(cluster: &Cluster) {
    let config = RocksConfig::new(cluster.nodes[0].directory().join("state"));
    let store = Rocks::open_read_only(&config).expect("the state");
    let mut found = false;
    let mut visit = |key: &[u8], _: &[u8]| {
        found |= key[8..12] == [u8::MAX; 4];
        Ok(ControlFlow::Continue(()))
    };
    store.scan(Family::Keys, &[], &[u8::MAX], &mut visit).expect("a scan");
    assert!(found, "the key index has no summary");
}

pub(crate) async fn write(cluster: &Cluster) -> Expected {
    users(cluster).await;
    priorities(cluster).await;
    shrunk_topic(cluster).await;
    Expected { lite_handle: lite(cluster).await, pending_retry_id: classic(cluster).await }
}

async fn users(cluster: &Cluster) {
    let directory = cluster.scratch.path().display();
    let signed = async |line: String| {
        admin(cluster, &format!("{line} --credentials-file {directory}/admin.yml")).await;
    };
    for (user, secret) in &USERS[1..] {
        fs::write(cluster.scratch.path().join(user), secret).expect("a password file");
        signed(format!("createUser -u {user} --passwordFile {directory}/{user}")).await;
        signed(format!("createAcl -s User:{user} -r Topic:orders -a Pub -d Allow")).await;
    }
    signed("updateUser -u disabled -s disable".into()).await;
    signed("deleteUser -u deleted".into()).await;
}

async fn priorities(cluster: &Cluster) {
    admin(cluster, "updateTopic -t jobs -w 3 -a +message.type=PRIORITY").await;
    admin(cluster, "updateSubGroup -g fair --attributes +priority.factor=90").await;
    for (body, priority) in [("idle", 0), ("urgent", 2), ("routine", 1)] {
        admin(cluster, &format!("sendMessage -t jobs -p {body} --priority {priority}")).await;
    }
}

/// Shrinks it from 4 queues to 2, with queue 3 consumed and queue 2 not.
async fn shrunk_topic(cluster: &Cluster) {
    cluster.topic("shrunk", 4).await;
    let mut connection = connect(cluster).await;
    connection.ok(classic_send("shrunk", 3, "queue-3")).await;
    let held = receive(cluster, ("packers", "shrunk"), 1, &["queue-3"]).await;
    connection.ok(classic_send("shrunk", 2, "queue-2")).await;
    admin(cluster, "updateTopic -t shrunk -w 2").await;
    ack(cluster, ("packers", "shrunk"), &held[0].handle).await;
}

async fn lite(cluster: &Cluster) -> String {
    admin(cluster, "updateTopic -t chat -w 1 -a +message.type=LITE,+lite.topic.quota=7").await;
    admin(cluster, "updateSubGroup -g gateway --attributes +lite.bind.topic=chat").await;
    let subscribe = v2::SyncLiteSubscriptionRequest {
        action: v2::LiteSubscriptionAction::CompleteAdd.into(),
        topic: Some(resource("chat")),
        group: Some(resource("gateway")),
        lite_topic_set: vec!["alice".into()],
        ..Default::default()
    };
    let rpc = cluster.nodes[0].rpc().beside(CLIENT_ID);
    rpc.sync_lite_subscription(subscribe).await.expect("a subscription");
    for body in ["bob-0", "alice-0", "alice-1", "alice-2"] {
        let mut message = message("chat", MessageType::Lite, body);
        let system = message.system_properties.as_mut().expect("system properties");
        system.lite_topic = body.split('-').next().map(str::to_owned);
        send(cluster, message).await;
    }
    ack(cluster, ("gateway", "chat"), &receive_lite(cluster, "alice-0").await).await;
    receive_lite(cluster, "alice-1").await
}

/// A retry that is delivered, one that is due in an hour, a dead letter, an offset and a lock.
async fn classic(cluster: &Cluster) -> String {
    const ONE_SECOND: i32 = 1;
    const ONE_HOUR: i32 = 17;
    const NEVER: i32 = -1;
    cluster.topic("legacy", 1).await;
    let mut connection = connect(cluster).await;
    let mut fail = async |body: &str, delay_level: i32| {
        let id = connection.ok(classic_send("legacy", 0, body)).await.fields["msgId"].clone();
        let ticket = Ticket::bits_in(&id).expect("an offset message id");
        let back = Frame::new(36).with("group", CLASSIC).with("offset", ticket);
        connection.ok(back.with("originMsgId", body).with("delayLevel", delay_level)).await;
        id
    };
    fail("retried-soon", ONE_SECOND).await;
    fail("given-up", NEVER).await;
    let pending = fail("retried-later", ONE_HOUR).await;
    retried(cluster, "%RETRY%classic", 0, "retried-soon").await;
    classic_commit(cluster, CLASSIC, "legacy", 3).await;
    eventually("the restored broker group grants locks", 2 * CATCH_UP, async || {
        lock(&mut connect(cluster).await, CLIENT_ID).await.then_some(()).ok_or_else(String::new)
    })
    .await;
    pending
}
