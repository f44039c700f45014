//! Has the released broker write the state that feature level 10 added to a single broker group.

use std::ffi::OsString;

use proto::remoting::{Frame, Ticket};
use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use crate::check::CLIENT_ID;
use crate::check::level_5::{classic_send, connect};
use crate::check::level_9::RecordedSend;
use crate::check::level_10::{COPIED_BYTES, Expected, INHERITED_LIMIT, may_pull, trace_events};
use crate::check::rollout::{GROUP, Member, NEW_FILTER, OLD_FILTER, RETRY_TOPIC, TOPIC, UNORDERED};
use crate::level_9::record_send;
use crate::steps::{admin, classic_commit, message, send};

pub(crate) const LISTINGS: [&str; 5] = [
    "topicStatus -t forked",
    "topicStatus -t copied",
    "topicStatus -t purged",
    "topicStatus -t tagged",
    "getConsumerConfig -g moderators",
];

/// The prefixes in `docs/protocol/keys.md` of copies and their total, the key of a half message,
/// both kinds of forks, admissions, the count of sends, agreed limits, and a rollout's records.
pub(crate) const RECORDS: [u8; 10] = [0x15, 0x16, 0x22, 0x2a, 0x2b, 0x2c, 0x2e, 0x3f, 0x54, 0x55];

/// The broker has these arguments only until the restore, so it inherits their limit.
pub(crate) fn arguments_before_restore() -> [OsString; 2] {
    let (key, value) = INHERITED_LIMIT;
    ["--set".into(), format!("{key}={value}").into()]
}

async fn send_all(cluster: &Cluster, topic: &str, bodies: &[&'static str]) {
    for body in bodies {
        send(cluster, message(topic, MessageType::Normal, body)).await;
    }
}

/// Deletes a topic and creates it again. The restore then forks it at a later offset.
pub(crate) async fn before_restore(cluster: &Cluster) {
    cluster.topic("forked", 1).await;
    send_all(cluster, "forked", &["deleted-0", "deleted-1", "deleted-2"]).await;
    assert!(may_pull(cluster, "stranger", "forked", 0).await);
    admin(cluster, "deleteTopic -t forked --yes").await;

    cluster.topic("forked", 1).await;
    send_all(cluster, "forked", &["forked-0", "forked-1", "forked-2"]).await;
}

pub(crate) async fn write(cluster: &Cluster) -> Expected {
    admitted_reader(cluster).await;
    copies(cluster).await;
    dropped_timer(cluster).await;
    wildcard_group(cluster).await;
    traced_message(cluster).await;
    rollout_in_progress(cluster).await;

    deduplication_keys(cluster).await
}

async fn admitted_reader(cluster: &Cluster) {
    send_all(cluster, "forked", &["forked-3", "forked-4"]).await;
    assert!(may_pull(cluster, CLIENT_ID, "forked", 0).await);
}

/// A large message, and a smaller one that is resent four times.
async fn copies(cluster: &Cluster) {
    cluster.topic("copied", 1).await;
    for (key, bytes) in [("evicted", 8 * COPIED_BYTES), ("copied", COPIED_BYTES)] {
        let mut large = message("copied", MessageType::Normal, key);
        large.body = vec![b'c'; bytes].into();
        send(cluster, large).await;
    }

    classic_commit(cluster, "copiers", "copied", 2).await;
    for _ in 0..4 {
        admin(cluster, "resendMessage -g copiers -t copied -b broker-a -q 0 -o 1").await;
    }
}

/// Leaves a `DropTimers` in the log, which a later release replays.
async fn dropped_timer(cluster: &Cluster) {
    let pending = async || {
        cluster.nodes[0].metric("raftmq_timers_pending").await.expect("the number of timers")
    };
    let of_other_topics = pending().await;

    admin(cluster, "updateTopic -t abandoned -w 1 -a +message.type=DELAY").await;
    send(cluster, message("abandoned", MessageType::Delay, "abandoned")).await;
    admin(cluster, "deleteTopic -t abandoned --yes").await;

    eventually("the timer is dropped", CATCH_UP, async || {
        let timers = pending().await;
        if timers <= of_other_topics { Ok(()) } else { Err(timers.to_string()) }
    })
    .await;
}

async fn wildcard_group(cluster: &Cluster) {
    let attributes = "+lite.bind.topic=rooms,+lite.sub.wildcard=true";
    admin(cluster, "updateTopic -t rooms -w 1 -a +message.type=LITE").await;
    admin(cluster, &format!("updateSubGroup -g moderators --attributes {attributes}")).await;

    for room in ["kitchen", "lobby"] {
        let mut lite = message("rooms", MessageType::Lite, room);
        lite.system_properties.as_mut().expect("system properties").lite_topic = Some(room.into());
        send(cluster, lite).await;
    }
}

async fn traced_message(cluster: &Cluster) {
    admin(cluster, "updateTopic -t traced -w 1 --trace true").await;
    send_all(cluster, "traced", &["traced"]).await;

    eventually("the send is traced", CATCH_UP, async || {
        let found = admin(cluster, "queryMsgTraceById -t traced -k traced").await;
        if trace_events(&found).contains(&"SENT") { Ok(()) } else { Err(found.to_string()) }
    })
    .await;
}

/// The new member fails `b0`. The old one passes `b1` and `b2`, which are set aside.
async fn rollout_in_progress(cluster: &Cluster) {
    cluster.topic(TOPIC, 1).await;
    let mut old = Member::join(cluster, UNORDERED, "old", OLD_FILTER).await;
    let mut new = Member::join(cluster, UNORDERED, "new", NEW_FILTER).await;

    let ticket = send_tagged(cluster, TOPIC, "b0").await;
    assert_eq!(new.consume(TOPIC).await, [("b0".to_owned(), 0)]);
    let back = Frame::new(36).with("group", GROUP).with("offset", ticket);
    new.connection.ok(back.with("originMsgId", "b0").with("delayLevel", 1)).await;

    for body in ["a1", "b1", "c1", "b2"] {
        send_tagged(cluster, TOPIC, body).await;
    }
    assert_eq!(old.consume(TOPIC).await, [("a1".to_owned(), 0)]);

    let retry_end = Frame::new(30).with("topic", RETRY_TOPIC).with("queueId", 0);
    eventually("the retry is due", CATCH_UP, async || {
        let end = old.connection.call(retry_end.clone()).await;
        if end.field("offset") == Some("1") { Ok(()) } else { Err(format!("{end:?}")) }
    })
    .await;

    // The new member leaves first, because it would get the messages if it were alone. Without any
    // member, no filter is retired.
    new.leave().await;
    old.leave().await;
}

/// The first letter of the body is the tag. Returns the number in the offset message id.
pub(crate) async fn send_tagged(cluster: &Cluster, topic: &str, body: &str) -> u64 {
    let properties = format!("UNIQ_KEY\u{1}{body}\u{2}TAGS\u{1}{}", &body[..1]);
    let request = classic_send(topic, 0, body).with("i", properties);

    let sent = connect(cluster).await.ok(request).await;
    Ticket::bits_in(&sent.fields["msgId"]).expect("an offset message id")
}

/// A key with its digests, that of a purged message, and that of a recalled one.
async fn deduplication_keys(cluster: &Cluster) -> Expected {
    for flags in [
        "-t strict --dedupRefuseConflicts true",
        "-t purged",
        "-t recalled-keys -a +message.type=DELAY",
    ] {
        admin(cluster, &format!("updateTopic {flags} -w 1 --dedupKey keys --dedupWindow 24h"))
            .await;
    }

    let expected = Expected {
        strict: send_with_two_keys(cluster, "strict", MessageType::Normal).await,
        purged: send_with_two_keys(cluster, "purged", MessageType::Normal).await,
        recalled: send_with_two_keys(cluster, "recalled-keys", MessageType::Delay).await,
    };

    let purge = admin(cluster, "purgeMessages -t purged -e now --yes").await;
    assert_eq!(purge["messages"], 1, "{purge}");
    let handle = expected.recalled.response().recall_handle;
    cluster.nodes[0].rpc().recall("recalled-keys", &handle).await.expect("a recall");

    expected
}

/// The body is the topic's name.
async fn send_with_two_keys(
    cluster: &Cluster,
    topic: &'static str,
    kind: MessageType,
) -> RecordedSend {
    let mut keyed = message(topic, kind, topic);
    keyed.system_properties.as_mut().expect("system properties").keys.push("order-9".into());
    record_send(cluster, keyed).await
}
