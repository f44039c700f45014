//! `expireUnread` as a setting of topics and consumer groups, and the losses that it causes.

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::cluster::{CATCH_UP, ELECTION};
use tests::{Cluster, eventually};

use super::shell::{Shell, assert_has};
use crate::remoting::{open_served, send};

/// The setting of `orders` and of `billing`.
async fn settings(shell: &Shell<'_>) -> [bool; 2] {
    let topic = shell.json("topicStatus -t orders").await;
    let group = shell.json("getConsumerConfig -g billing").await;
    [topic["expire_unread"] == true, group["expire_unread"] == true]
}

#[tokio::test(flavor = "multi_thread")]
async fn expire_unread_survives_other_changes_and_reaches_every_host() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("other", 1).await;
    let created = shell.ok("updateTopic -t orders -b broker-a -w 1 --retentionBytes 1GiB").await;
    assert_has(&created, "unread messages stay while a consumer group waits for them");
    assert_has(&created, "if they fill the size limit, sends are refused");
    shell.ok("updateSubGroup -g billing").await;

    let preview = shell.ok("updateTopic -t orders --expireUnread true --dryRun").await;
    assert_has(&preview, "brokers.broker-a.expire_unread: (not set) -> true");
    shell.exits(2, "updateTopic -t orders --expireUnread maybe").await;
    assert_eq!(settings(&shell).await, [false, false]);

    for line in ["updateTopic -t orders", "updateSubGroup -g billing"] {
        let output = shell.ok(&format!("{line} --expireUnread true")).await;
        assert_has(&output, "unread messages expire");
        assert_has(&output, "takes effect after the brokers' log.retention_grace");
    }

    // Apache's tools send all the settings that they know.
    let mut tool = open_served(cluster.groups[0].leader().await.0.addresses.client).await;
    let topic = Frame::new(17).with("topic", "orders").with("perm", 6);
    tool.ok(topic.with("readQueueNums", 2).with("writeQueueNums", 2)).await;
    let group = json!({ "groupName": "billing", "consumeBroadcastEnable": false });
    tool.ok(Frame::new(200).with_body(group.to_string())).await;
    shell.ok("updateTopic -t orders -b broker-b -w 2").await;
    assert_eq!(settings(&shell).await, [true, true]);
    assert!(shell.ok("topicStatus -t orders").await.contains("\nunread messages expire too"));

    shell.ok("updateTopic -t orders -b broker-b --expireUnread false").await;
    assert_has(&shell.ok("topicStatus -t orders").await, "on broker-a, unread messages expire");
    shell.ok("updateTopic -t orders --expireUnread false").await;
    shell.ok("updateSubGroup -g billing --expireUnread false").await;
    assert_eq!(settings(&shell).await, [false, false]);

    for topic in ["%DLQ%billing", "%RETRY%billing"] {
        shell.ok(&format!("updateTopic -t {topic} -w 1")).await;
        shell.ok(&format!("updateTopic -t {topic} --expireUnread true")).await;
        let status = shell.ok(&format!("topicStatus -t {topic}")).await;
        assert_has(&status, "\nunread messages expire too");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expire_unread_is_kept_in_spec_and_metadata_files() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    let file = |value: &str| {
        let specs = format!(
            "topics: {{orders: {{queues: 1, {value}}}}}\nconsumer_groups: {{billing: {{{value}}}}}"
        );
        format!("apply -f {}", shell.file("mq.yaml", specs))
    };

    assert_has(&shell.ok(&file("expire_unread: true")).await, "expire_unread: (not set) -> true");
    assert_eq!(settings(&shell).await, [true, true]);
    shell.ok(&format!("{} --dryRun", file("expire_unread: true"))).await;
    assert_eq!(shell.ok("exportSpec").await.matches("expire_unread: true").count(), 2);
    let metadata = shell.file("metadata.json", shell.json("exportMetadata").await.to_string());

    shell.ok(&file("")).await;
    assert_eq!(settings(&shell).await, [false, false]);
    assert!(!shell.ok("exportSpec").await.contains("expire_unread"));

    shell.ok("deleteTopic -t orders --yes").await;
    shell.ok("deleteSubGroup -g billing --yes").await;
    let imported = shell.ok(&format!("importMetadata {metadata}")).await;
    assert_has(&imported, "topic orders: unread messages expire too");
    assert_eq!(settings(&shell).await, [true, true]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expire_unread_is_refused_below_its_feature_level() {
    let cluster = Cluster::of(1).set("fault.level", "11").start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    shell.ok("updateSubGroup -g billing").await;

    for line in ["updateTopic -t orders", "updateSubGroup -g billing"] {
        let refusal = shell.exits(1, &format!("{line} --expireUnread true")).await;
        assert_has(&refusal, "needs feature level 12");
        shell.ok(&format!("{line} --expireUnread false")).await;
    }
    assert_eq!(settings(&shell).await, [false, false]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_progress_shows_the_messages_that_expired_unread() {
    let cluster = Cluster::of(1).groups(2).set("log.retention_grace", "0s").start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    shell.ok("updateSubGroup -g billing --expireUnread true").await;
    shell.ok("resetOffsetByTime -g billing -t orders -s 0 --yes").await;
    for (group, count) in cluster.groups.iter().zip([3, 4]) {
        let mut producer = open_served(group.leader().await.0.addresses.client).await;
        for number in 0..count {
            let id = format!("UNIQ_KEY\u{1}{count}-{number}");
            producer.ok(send("orders", "lost").with("i", id)).await;
        }
    }
    assert_eq!(shell.json("consumerProgress -g billing").await["expired_unread"], json!([]));

    assert_has(&shell.ok("updateTopic -t orders --retentionMs 1").await, "7 unread messages of");
    eventually("the loss is counted", CATCH_UP + ELECTION, async || {
        let lost: Value = shell.json("consumerProgress -g billing").await["expired_unread"].take();
        let is_counted = lost == json!([{ "topic": "orders", "messages": 7 }]);
        is_counted.then_some(()).ok_or_else(|| lost.to_string())
    })
    .await;

    let progress = shell.ok("consumerProgress -g billing").await;
    assert_has(&progress, "lost through expire_unread: 7 unread messages of orders");
    assert_eq!(shell.json("consumerProgress").await["groups"][0]["expired_unread"], 7);
    cluster.finish().await;
}
