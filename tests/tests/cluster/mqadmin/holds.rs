//! A consumer group that keeps messages past their time: how it is shown, and `forgetTopic`.

use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::{BrokerGroup, Cluster, eventually};

use super::shell::{Shell, assert_has};
use crate::operations::prometheus::{assert_fire, scrape, summary};
use crate::remoting::{heartbeat, open_served, send};

const AUDITED: &str = r#"action="ForgetTopic" resource="Group:billing" outcome="done""#;

async fn connect(group: &BrokerGroup) -> Connection {
    open_served(group.leader().await.0.addresses.client).await
}

/// `billing` reads `orders`, and has yet to consume five messages in each broker group.
async fn leave_behind(shell: &Shell<'_>) {
    shell.0.topic("orders", 1).await;
    shell.ok("updateSubGroup -g billing").await;
    shell.ok("resetOffsetByTime -g billing -t orders -s 0 --yes").await;

    for group in &shell.0.groups {
        let mut producer = connect(group).await;
        for number in 0..5 {
            let id = format!("UNIQ_KEY\u{1}{}-{number}", group.name);
            producer.ok(send("orders", &"x".repeat(10_240)).with("i", id)).await;
        }
    }
}

/// The status of `orders`, once its list `key` has this length.
async fn status_with(shell: &Shell<'_>, key: &str, length: usize) -> Value {
    eventually(key, CATCH_UP, async || {
        let status = shell.json("topicStatus -t orders").await;
        let has_length = status[key].as_array().map(Vec::len) == Some(length);
        if has_length { Ok(status) } else { Err(status.to_string()) }
    })
    .await
}

async fn lag(shell: &Shell<'_>) -> Value {
    shell.json("consumerProgress -g billing").await["lag"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_is_named_by_the_status_and_an_alert_until_its_remedy_is_run() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let shell = Shell(&cluster);
    leave_behind(&shell).await;
    let healthy = scrape(&cluster).await;

    let mut member = connect(&cluster.groups[0]).await;
    member.ok(heartbeat("member")).await;
    let lowered = shell.ok("updateTopic -t orders --retentionMs 1").await;
    assert!(!lowered.contains("warning"), "{lowered}");
    let status = status_with(&shell, "holds", 1).await;
    let hold = &status["holds"][0];
    assert_eq!(
        [&hold["group"], &hold["messages"], &hold["has_members"]],
        [&json!("billing"), &json!(5), &json!(true)]
    );
    assert!(hold["bytes"].as_u64() > Some(51_200) && hold["last_active_ms"].is_u64(), "{hold}");
    assert_eq!(hold["bytes"], status["stored_bytes"]);
    assert_has(&hold["remedy"].to_string(), "skipAccumulatedMessage -g billing -t orders");

    let held = scrape(&cluster).await;
    let stored = held.iter().find(|(series, _)| series.starts_with("raftmq_topic_stored_bytes"));
    assert_eq!(stored.map(|(_, bytes)| *bytes), status["stored_bytes"].as_f64());
    assert_fire(&healthy, &held, &[], 1, &["MessagesHeld"]);
    let alert = summary(&held, "MessagesHeld");
    for part in ["billing keeps messages of orders", "kiB are unread", "Last activity: 20"] {
        assert_has(&alert, part);
    }

    drop(member);
    let text = eventually("the member is gone", CATCH_UP, async || {
        let text = shell.ok("topicStatus -t orders").await;
        if text.contains("it has no member") { Ok(text) } else { Err(text) }
    })
    .await;
    assert_has(&text, "consumer group billing keeps messages past their retention time: 5 unread");
    assert_has(&text, "`mqadmin forgetTopic -g billing -t orders`");

    shell.ok("forgetTopic -g billing -t orders --yes").await;
    status_with(&shell, "holds", 0).await;
    assert!(scrape(&cluster).await.keys().all(|series| !series.starts_with("raftmq_held")));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_sends_show_their_remedy_and_raise_an_alert() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    let shell = Shell(&cluster);
    leave_behind(&shell).await;
    let healthy = scrape(&cluster).await;

    shell.ok("updateTopic -t orders --retentionBytes 20KiB").await;
    let status = status_with(&shell, "refusals", 1).await;
    let reason = status["refusals"][0]["reason"].as_str().expect("a text");
    assert_has(reason, "mqadmin forgetTopic -g billing -t orders");
    assert_has(&shell.ok("topicStatus -t orders").await, "warning: broker-a refuses sends: ");
    assert_fire(&healthy, &scrape(&cluster).await, &[], 2, &["NoSpaceForSends"]);

    let refusal = shell.exits(3, "sendMessage -t orders -p hello").await;
    assert_has(&refusal, reason);
    assert!(!refusal.contains("try again"), "{refusal}");

    shell.ok("forgetTopic -g billing -t orders --yes").await;
    status_with(&shell, "refusals", 0).await;
    shell.ok("sendMessage -t orders -p hello").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_forgotten_on_all_its_broker_groups_or_on_none() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    leave_behind(&shell).await;
    let forget = "forgetTopic -g billing -t orders";

    assert_has(&shell.ok(&format!("{forget} --dryRun")).await, "give up 10 unread messages");
    assert_has(&shell.exits(1, forget).await, "give up 10 unread messages: confirm with --yes");
    assert_has(&shell.exits(1, "forgetTopic -g biling -t orders -y").await, "did you mean billing");
    assert_has(&shell.exits(1, "forgetTopic -g billing -t order -y").await, "did you mean orders");

    let mut member = connect(&cluster.groups[1]).await;
    member.ok(heartbeat("member")).await;
    let refusal = shell.exits(1, &format!("{forget} --yes")).await;
    assert_has(&refusal, "nothing was changed anywhere");
    assert_has(&refusal, "a connected member subscribes to it");
    assert_eq!(lag(&shell).await, 10);

    drop(member);
    let forgotten = eventually("the member is gone", CATCH_UP, async || {
        match shell.run(&format!("{forget} --yes")).await {
            (0, output) => Ok(output),
            (_, output) => Err(output),
        }
    })
    .await;
    assert_has(&forgotten, "has forgotten orders, and given up 10 unread messages");
    assert_eq!(lag(&shell).await, 0);
    assert_has(&shell.ok(&format!("{forget} --yes")).await, "does not read orders");

    let log = cluster.nameservers[0].process().log();
    let audited = log.lines().filter(|line| line.contains(AUDITED));
    let has_given_up = audited.map(|line| line.contains(r#"\"unread\":{\"broker-a\":5,"#));
    assert_eq!(Vec::from_iter(has_given_up), [true, false], "{log}");
    cluster.finish().await;
}
