//! Only an operator's decision deletes an unread message, and then in all its forms.

use std::time::Duration;

use proto::remoting::Frame;
use proto::v2::MessageType;
use raftmq_client::Message;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::{Cluster, eventually};

use super::messages::{consume, consumer, producer};
use super::shell::{Shell, assert_has};
use crate::remoting::open_served;

#[tokio::test(flavor = "multi_thread")]
async fn resent_messages_evict_nothing() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1").await;
    shell.ok("checkMsgSendRT -t orders -a 10 -s 10240").await;
    consume(&consumer(&cluster, "billing", "orders").await, 10).await;
    for _ in 0..5 {
        shell.ok("resendMessage -g billing -t orders -b broker-a -q 0 -o 9").await;
    }

    // One message over the limit shows that retention has run.
    shell.ok("checkMsgSendRT -t orders -a 1 -s 10240").await;
    shell.ok("updateTopic -t orders --retentionBytes 110KiB").await;
    let first = eventually("a message is evicted", CATCH_UP, async || {
        let status = shell.json("topicStatus -t orders").await;
        let first = status["queues"][0]["min_offset"].as_u64();
        first.filter(|offset| *offset > 0).ok_or_else(|| status.to_string())
    })
    .await;
    assert_eq!(first, 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_refuses_until_every_message_is_read() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    let apply = async |code: i32, specs: &str| {
        let file = shell.file("mq.yaml", specs);
        shell.exits(code, &format!("apply -f {file} --prune shop- --yes")).await
    };
    apply(0, "topics: {shop-orders: {queues: 2, retention: forever}}").await;
    shell.ok("checkMsgSendRT -t shop-orders -a 10 -s 10240").await;

    let before = shell.ok("exportSpec").await;
    for specs in [
        "topics: {new: {}}",
        "topics: {new: {}, shop-orders: {queues: 2}}",
        "topics: {new: {}, shop-orders: {queues: 2, retention: 10m}}",
    ] {
        assert_has(&apply(1, specs).await, "10 messages that no consumer group reads");
    }
    let narrow = "topics: {new: {}, shop-orders: {queues: 1, read_queues: 1, retention: forever}}";
    assert_has(&apply(1, narrow).await, "would hide unread messages of shop-orders");
    assert_eq!(shell.ok("exportSpec").await, before);

    // A size limit takes unread messages only from a topic that has given them up.
    let given_up = "queues: 2, retention: forever, expire_unread: true";
    apply(0, &format!("topics: {{shop-orders: {{{given_up}}}}}")).await;
    let smaller = format!("topics: {{shop-orders: {{{given_up}, retention_bytes: 1KiB}}}}");
    assert_has(&apply(1, &smaller).await, "10 messages that no consumer group reads");

    // These limits leave time to read, or are higher than the current one.
    apply(0, "topics: {shop-orders: {queues: 2, retention: 7d}}").await;
    shell.ok("updateTopic -t shop-orders --retentionMs 20m").await;
    apply(0, "topics: {shop-orders: {queues: 2, retention: 30m}}").await;

    let billing = consumer(&cluster, "shop-billing", "shop-orders").await;
    consume(&billing, 10).await;
    shell.ok("sendMessage -t shop-orders -p late").await;
    for specs in ["topics:", "consumer_groups:"] {
        assert_has(&apply(1, specs).await, "1 messages of shop-orders that shop-billing has not");
    }

    consume(&billing, 1).await;
    assert_has(&apply(0, "topics:\nconsumer_groups:").await, "2 deleted");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_prune_deletes_unread_messages_only_with_the_flag_that_says_so() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t shop-orders -w 1").await;
    shell.ok("checkMsgSendRT -t shop-orders -a 100").await;
    let before = shell.ok("exportSpec").await;

    let prune = format!("apply -f {} --prune shop-", shell.file("mq.yaml", "topics:"));
    for flags in ["--yes", "--dryRun", "--keepUnread --yes"] {
        let refusal = shell.exits(1, &format!("{prune} {flags}")).await;
        assert_has(&refusal, "shop-orders has 100 messages");
        assert_has(&refusal, "--deleteUnread");
    }
    shell.exits(2, &format!("{prune} --keepUnread --deleteUnread --yes")).await;
    assert_eq!(shell.ok("exportSpec").await, before);

    assert_has(&shell.ok(&format!("{prune} --deleteUnread --yes")).await, "1 deleted");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_omits_delayed_and_half_messages_only_with_the_flag_that_says_so() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -b broker-a -w 1 -a +message.type=MIXED").await;
    let sender = producer(&cluster, "orders").await;
    let _open = sender.send_transactional(Message::new("orders", "pay")).await.expect("stored");
    shell.ok("sendMessage -t orders -p later --delayMs 3600000").await;
    shell.ok("sendMessage -t orders -p plain").await;
    shell.ok("updateTopic -t orders -b broker-b -w 1").await;

    let file = shell.file("orders.jsonl", "an earlier export");
    let export = format!("exportMessages -t orders -f {file}");
    for line in [&export, "exportMessages -t orders -a broker-a"] {
        let refusal = shell.exits(1, line).await;
        for text in ["1 delayed messages", "1 half messages", "--omitPending"] {
            assert_has(&refusal, text);
        }
    }
    assert_eq!(std::fs::read_to_string(&file).expect("a file"), "an earlier export");

    assert_eq!(shell.json(&format!("{export} -a broker-b")).await["messages"], 0);
    assert_eq!(shell.json(&format!("{export} --omitPending")).await["messages"], 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apaches_deletion_of_a_consumer_group_leaves_its_dead_letters() {
    let cluster = Cluster::of(1).set("limits.invisible_min", "10ms").start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    let delete_letters = |group: &str| Frame::new(215).with("topic", format!("%DLQ%{group}"));

    for (group, with_offsets) in [("billing", false), ("audit", true)] {
        cluster.topic(group, 1).await;
        make_dead_letter(&shell, group, group).await;
        tool.ok(Frame::new(207).with("groupName", group).with("cleanOffset", with_offsets)).await;
        let refusal = tool.call(delete_letters(group)).await;
        assert_ne!(refusal.code, 0);
        assert_has(&refusal.remark, &format!("discardDeadLetters -g {group}"));
        assert_has(&shell.ok(&format!("exportMessages -g {group}")).await, "poison");

        shell.ok(&format!("discardDeadLetters -g {group} --yes")).await;
        tool.ok(delete_letters(group)).await;
    }

    // A running consumer creates its consumer group again between the tool's two requests.
    cluster.topic("running", 1).await;
    make_dead_letter(&shell, "running", "running").await;
    tool.ok(Frame::new(207).with("groupName", "running").with("cleanOffset", true)).await;
    shell.ok("updateSubGroup -g running").await;
    assert_has(&tool.call(delete_letters("running")).await.remark, "discardDeadLetters");

    // This request comes from a command that names the topic.
    make_dead_letter(&shell, "ledger", "orders").await;
    tool.ok(delete_letters("ledger")).await;
    shell.exits(1, "topicStatus -t %DLQ%ledger").await;
    cluster.finish().await;
}

/// Needs a `limits.invisible_min` of 10 ms.
async fn make_dead_letter(shell: &Shell<'_>, group: &str, topic: &str) {
    shell.ok(&format!("updateSubGroup -g {group} -r 0")).await;
    shell.ok(&format!("sendMessage -t {topic} -p poison")).await;

    let failing = consumer(shell.0, group, topic).await;
    eventually("it is a dead letter", ELECTION, async || {
        drop(failing.receive(1, Duration::from_millis(10)).await);
        let letters = shell.run(&format!("exportMessages -g {group}")).await.1;
        if letters.contains("poison") { Ok(()) } else { Err(letters) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_outside_the_queues_are_deleted_or_named() {
    let cluster = Cluster::of(1).set("limits.invisible_min", "10ms").start().await;
    let shell = Shell(&cluster);
    cluster.topic("shop-orders", 1).await;
    cluster.topic_of("shop-payments", 1, MessageType::Transaction).await;
    cluster.topic_of("shop-reminders", 1, MessageType::Delay).await;

    let sender = producer(&cluster, "shop-payments").await;
    let half = Message::new("shop-payments", "pay");
    let _open = sender.send_transactional(half).await.expect("it is stored");
    shell.ok("sendMessage -t shop-reminders -p later --delayMs 3600000").await;
    make_dead_letter(&shell, "billing", "shop-orders").await;

    let file = shell.file("mq.yaml", "topics:");
    let refusal = shell.exits(1, &format!("apply -f {file} --prune shop- -y")).await;
    for loss in ["orders has 1 dead letters", "payments has 1 half", "reminders has 1 delayed"] {
        assert_has(&refusal, loss);
    }

    let short = shell.file("short.yaml", "topics: {shop-reminders: {type: DELAY, retention: 1s}}");
    assert_has(&shell.exits(1, &format!("apply -f {short}")).await, "has 1 delayed");

    for (line, remains) in [
        ("purgeMessages -t shop-reminders -e now -y", "these stay: 1 delayed messages"),
        ("deleteTopic -t shop-orders -y", "these stay: 1 dead letters of billing"),
        (
            "deleteSubGroup -g billing -y",
            "these stay: 1 dead letters of billing; the dead letters stay until you run mqadmin discardDeadLetters -g billing",
        ),
    ] {
        assert_has(&shell.ok(line).await, remains);
    }

    shell.ok("deleteTopic -t shop-reminders -y").await;
    let leader = cluster.leader().await.0;
    eventually("the timer is dropped", CATCH_UP, async || {
        match leader.metric("raftmq_timers_pending").await {
            Ok(pending) if pending < 1.0 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    cluster.finish().await;
}
