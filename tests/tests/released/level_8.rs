//! Has the released broker write the state and the objects of tiered storage: feature level 8.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use crate::check::level_8::{
    Expected, MESSAGES, OFFLOADED, QUEUES, UPLOADED_BYTES, archived, topic_status,
};
use crate::check::receive;
use crate::steps::{admin, files_in, message, send, try_admin, wait_for};

pub(crate) const LISTINGS: [&str; 5] = [
    "topicStatus -t archive",
    "printMsg -t archive",
    "queryMsgByKey -t archive -k archive-1",
    "queryMsgByKey -t archive -k archive-58",
    "printMsg -t %DLQ%archivists",
];

/// The messages of `archive` below this number are in the directory that the restore inherits.
const INHERITED: u32 = 40;
/// An adoption is refused until the predecessor has been silent for 30 s.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(90);

async fn send_archived(cluster: &Cluster, numbers: Range<u32>) {
    for number in numbers {
        send(cluster, archived(number)).await;
    }
}

/// Offloads every topic that exists, and waits until `topic` has `count` offloaded messages.
async fn offload(cluster: &Cluster, topic: &str, count: u32) {
    admin(cluster, "updateBrokerConfig -b broker-a -k tier.local_time -v 1s").await;
    wait_for_count(cluster, topic, "offloaded_messages", count).await;
    admin(cluster, "updateBrokerConfig -b broker-a -k tier.local_time -v 6h").await;
}

pub(crate) async fn wait_for_count(cluster: &Cluster, topic: &str, field: &str, count: u32) {
    eventually(&format!("{topic} has {count} {field}"), CATCH_UP, async || {
        let status = admin(cluster, "tierStatus").await;
        if topic_status(&status, topic)[field] == count { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
}

/// Offloads a new topic of one message, and returns the file of its object.
async fn single_object(cluster: &Cluster, tier: &Path, topic: &str, body: &'static str) -> PathBuf {
    admin(cluster, &format!("updateTopic -t {topic} -w 1 --retentionMs forever")).await;
    send(cluster, message(topic, MessageType::Normal, body)).await;
    offload(cluster, topic, 1).await;
    object_with(tier, body)
}

/// The file of the object that has a message with this body.
pub(crate) fn object_with(tier: &Path, body: &str) -> PathBuf {
    let has_body = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "tier")
            && String::from_utf8_lossy(&fs::read(path).expect("an object")).contains(body)
    };
    files_in(tier).into_iter().find(has_body).expect("an object with the message")
}

pub(crate) async fn skip_object(cluster: &Cluster, tier: &Path, object: &Path) {
    let name = object.strip_prefix(tier.join("broker-a")).expect("an object of the broker group");
    admin(cluster, &format!("skipTierObject -b broker-a --object {} --yes", name.display())).await;
}

/// Writes the objects that the restored broker group inherits.
pub(crate) async fn before_restore(cluster: &Cluster, tier: &Path) -> Expected {
    admin(cluster, &format!("updateTopic -t archive -w {QUEUES} --retentionMs forever")).await;
    send_archived(cluster, 0..INHERITED).await;
    offload(cluster, "archive", INHERITED).await;
    single_object(cluster, tier, "letters", "offloaded-letter").await;

    let skipped = single_object(cluster, tier, "skipped", "skipped-message").await;
    fs::remove_file(&skipped).expect("the object is removed");
    skip_object(cluster, tier, &skipped).await;

    let dropped = single_object(cluster, tier, "dropped", "dropped-message").await;
    admin(cluster, "deleteTopic -t dropped --yes").await;
    wait_for(cluster, "tierStatus", "\"dropped_objects\":1").await;
    Expected { dropped_object: dropped.strip_prefix(tier).expect("in the bucket").into() }
}

/// Comes before the topics of the other levels are created, so that their messages stay local.
pub(crate) async fn after_restore(cluster: &Cluster) {
    send_archived(cluster, INHERITED..OFFLOADED).await;
    offload(cluster, "archive", OFFLOADED).await;
}

/// Local messages behind the offloaded ones, an object that is only uploaded, the dead letter of an
/// offloaded message, and the adoption of the inherited directory.
pub(crate) async fn write(cluster: &Cluster) {
    send_archived(cluster, OFFLOADED..MESSAGES).await;

    // With this size limit, an object is full at 256 KiB.
    admin(cluster, "updateTopic -t uploaded -w 1 --retentionMs forever --retentionBytes 16MiB")
        .await;
    let mut large = message("uploaded", MessageType::Normal, "uploaded");
    large.body = vec![b'u'; UPLOADED_BYTES].into();
    send(cluster, large).await;
    wait_for_count(cluster, "uploaded", "objects", 1).await;

    let held = receive(cluster, ("archivists", "letters"), 1, &["offloaded-letter"]).await;
    let rpc = cluster.nodes[0].rpc();
    rpc.give_up("archivists", "letters", held[0].entry()).await.expect("a dead letter");

    eventually("the inherited objects are adopted", ADOPTION_TIMEOUT, async || {
        try_admin(cluster, "adoptTierObjects -b broker-a --yes").await
    })
    .await;
}
