//! Has the released broker write the state that feature level 11 added.

use proto::remoting::{Frame, Ticket};
use serde_json::json;
use tests::Cluster;

use crate::check::level_5::{classic_send, connect};
use crate::check::level_11::{GUARD, ORDERED};
use crate::check::rollout::{Member, NEW_FILTER, OLD_FILTER};
use crate::level_10::send_tagged;
use crate::steps::{admin, classic_commit};

pub(crate) const LISTINGS: [&str; 2] = [
    "skipAccumulatedMessage -g skipping -t dismissed --dryRun",
    "skipAccumulatedMessage -g skipping -t postponed --dryRun",
];

/// The prefix in `docs/protocol/keys.md` of the readers of a deleted topic, which
/// `level_10::before_restore` leaves.
pub(crate) const RECORDS: [u8; 1] = [0x2f];

pub(crate) async fn write(cluster: &Cluster) {
    ordered_rollout(cluster).await;
    skipped_retry(cluster).await;

    admin(cluster, &format!("updateBrokerConfig -b broker-a -k {GUARD} -v false")).await;
}

/// The old member has locked the queue, and waits at `b1`.
async fn ordered_rollout(cluster: &Cluster) {
    cluster.topic(ORDERED.topic, 1).await;
    let mut old = Member::join(cluster, ORDERED, "old", OLD_FILTER).await;
    let queues = json!([{ "topic": ORDERED.topic, "brokerName": "broker-a", "queueId": 0 }]);
    let locks = json!({ "consumerGroup": ORDERED.group, "clientId": "old", "mqSet": queues });
    old.connection.ok(Frame::new(41).with_body(locks.to_string())).await;
    let new = Member::join(cluster, ORDERED, "new", NEW_FILTER).await;

    for body in ["a1", "b1", "a2"] {
        send_tagged(cluster, ORDERED.topic, body).await;
    }
    assert_eq!(old.consume(ORDERED.topic).await, [("a1".to_owned(), 0)]);
    assert_eq!(old.consume(ORDERED.topic).await, []);

    old.connection.ok(Frame::new(42).with_body(locks.to_string())).await;
    new.leave().await;
    old.leave().await;
}

/// One consumer group has a pending retry of each of two topics, and skips one of them.
async fn skipped_retry(cluster: &Cluster) {
    const TWO_HOURS: u32 = 18;

    admin(cluster, "updateSubGroup -g skipping").await;
    let mut connection = connect(cluster).await;
    for topic in ["dismissed", "postponed"] {
        cluster.topic(topic, 1).await;
        let sent = connection.ok(classic_send(topic, 0, topic)).await;
        let ticket = Ticket::bits_in(&sent.fields["msgId"]).expect("an offset message id");
        classic_commit(cluster, "skipping", topic, 1).await;

        let back = Frame::new(36).with("group", "skipping").with("offset", ticket);
        connection.ok(back.with("originMsgId", topic).with("delayLevel", TWO_HOURS)).await;
    }

    let skip = "skipAccumulatedMessage -g skipping -t dismissed --skipRetries --yes";
    assert_eq!(admin(cluster, skip).await["retries"]["skipped"], 1);
}
