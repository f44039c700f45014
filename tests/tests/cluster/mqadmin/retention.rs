//! Retention changes: the warning, the confirmation prompt and the grace period.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::eventually::throughout;
use tests::mqadmin::{self, SOON};
use tests::process::run_to_end;
use tests::{Cluster, binaries, eventually};

use super::shell::{Shell, assert_has};
use crate::delivery::admin;

/// A new leader starts a round of retention at once, and so does a change of a topic.
const ROUND: Duration = Duration::from_secs(2);

/// The output of a command, repeated while there is no leader.
async fn output(cluster: &Cluster, line: &str) -> String {
    let endpoint = cluster.nameservers[0].address.to_string();
    eventually(line, ELECTION, async || match mqadmin::run(cluster, &endpoint, line, SOON).await {
        (0, output) => Ok(output),
        (_, output) => Err(output),
    })
    .await
}

async fn assert_prints(cluster: &Cluster, line: &str, text: &str) {
    let output = output(cluster, line).await;
    assert!(output.contains(text), "{line}: {output}");
}

/// Sends ten messages of a little over 10 KiB each.
async fn fill(cluster: &Cluster, topic: &str) {
    admin(cluster, &format!("checkMsgSendRT -t {topic} -a 10 -s 10240")).await;
}

/// Checks the messages in `by-time`, `by-size` and `by-default`, and the lite topics of `chat`.
async fn check_counts(cluster: &Cluster, expected: [u64; 4]) -> Result<(), String> {
    let number = async |line: &str, pointer: &str| {
        let output = output(cluster, &format!("{line} --json")).await;
        let json: Value = serde_json::from_str(&output).expect("JSON");
        json.pointer(pointer).and_then(Value::as_u64).expect("a number")
    };
    let mut found = Vec::new();
    for topic in ["by-time", "by-size", "by-default"] {
        found.push(10 - number(&format!("topicStatus -t {topic}"), "/queues/0/min_offset").await);
    }
    found.push(number("listLiteTopics -p chat", "/total").await);
    if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lowered_limit_can_be_undone_after_a_failover_and_a_restart() {
    let cluster = Cluster::of(3).start().await;
    output(&cluster, "updateTopic -t chat -a +message.type=LITE --retentionMs forever").await;
    output(&cluster, "sendMessage -t chat --liteTopic ann -p hello").await;
    for topic in ["by-time", "by-size", "by-default"] {
        cluster.topic(topic, 1).await;
        fill(&cluster, topic).await;
    }
    let idle = "updateTopic -t chat -a +lite.topic.expiration=1s";
    for line in [
        "updateBrokerConfig -k log.retention_time -v 72ms",
        idle,
        "updateTopic -t by-time --retentionMs 72",
        "updateTopic -t by-size --retentionMs forever --retentionBytes 10 --expireUnread true",
    ] {
        admin(&cluster, line).await;
    }
    let keeps_all = async |when: &str| {
        cluster.leader().await;
        throughout(when, ROUND, async || check_counts(&cluster, [10, 10, 10, 1]).await).await;
    };
    keeps_all("under the same leader").await;
    assert_prints(&cluster, idle, "idle for 1 second: 1 unread messages of chat").await;
    cluster.leader().await.0.restart();
    keeps_all("after a failover").await;
    cluster.nodes.iter().for_each(|node| node.kill());
    cluster.nodes.iter().for_each(|node| node.start());
    keeps_all("after a restart").await;

    assert_prints(&cluster, "updateTopic -t by-time --retentionMs 72h", "kept for 3 days").await;
    admin(&cluster, "updateBrokerConfig -k log.retention_grace -v 1s").await;
    eventually("the other limits apply", CATCH_UP, async || {
        check_counts(&cluster, [10, 0, 0, 0]).await
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_counts_the_unread_messages_and_asks_at_a_terminal() {
    let cluster = Cluster::of(1).groups(2).start().await;
    output(&cluster, "updateTopic -t orders -b broker-a,broker-b -w 1").await;
    output(&cluster, "updateTopic -t single -b broker-a -w 1").await;
    fill(&cluster, "orders").await;
    fill(&cluster, "single").await;
    admin(&cluster, "updateSubGroup -g billing").await;
    admin(&cluster, "resetOffsetByTime -g billing -t single -b broker-a -q 0 -o 3 --yes").await;

    let file = cluster.scratch.path().join("mq.yaml");
    std::fs::write(&file, "topics:\n  orders: {queues: 1, retention: 1ms}").expect("a file");
    let apply = format!("apply -f {} --deleteUnread --dryRun", file.display());
    let preview = Shell(&cluster).exits(5, &apply).await;
    assert_has(&preview, "10 unread messages of orders, which no consumer group waits for, will");
    assert_has(&preview, "retention: (not set) -> 1ms");

    // `billing` waits for the messages of `single`, until it gives them up.
    let shorter = "updateBrokerConfig -k log.retention_time -v 1ms";
    assert_prints(&cluster, shorter, "10 unread messages of orders, which").await;
    let smaller = output(&cluster, "updateTopic -t single --retentionBytes 25KiB --dryRun").await;
    assert!(!smaller.contains("would expire"), "{smaller}");
    admin(&cluster, "updateSubGroup -g billing --expireUnread true").await;

    for (line, text) in [
        (shorter, "17 unread messages of orders, single"),
        ("updateBrokerConfig -k log.retention_time -v 72m", "messages are kept for 72 minutes"),
        (
            "updateTopic -t single --retentionBytes 25KiB",
            "25 KiB on each broker: 5 unread messages",
        ),
        ("updateTopic -t single --retentionBytes 1", "forever --retentionBytes 0 before then"),
        ("updateTopic -t single --retentionBytes 1MiB", "up to 1 MiB on each broker"),
        ("updateTopic -t single --retentionBytes 1", "0 --retentionBytes 1048576 before then"),
        (
            "updateTopic -t orders --retentionMs 1",
            "10 unread messages of orders, which no consumer group waits for, will expire in 1 minute",
        ),
    ] {
        assert_prints(&cluster, line, text).await;
    }

    let program = binaries::program("mqadmin");
    let at = cluster.nameservers[0].address;
    for (flags, reply, prompts, ms) in [
        ("1h", "n", false, 3_600_000),
        ("2", "n", true, 3_600_000),
        ("2", "y", true, 2),
        ("3 --yes", "n", false, 3),
    ] {
        let line =
            format!("{} updateTopic -n {at} -t orders --retentionMs {flags}", program.display());
        let line = format!("echo {reply} | script -qec '{line}' /dev/null");
        let (_, screen) =
            run_to_end(Path::new("sh"), &["-c", &line], cluster.scratch.path(), SOON).await;
        assert_eq!(screen.contains("[y/N]"), prompts, "{line}: {screen}");
        let status = admin(&cluster, "topicStatus -t orders").await;
        assert_eq!(status["topic"]["retention_ms"], ms, "{line}: {screen}");
    }
    cluster.finish().await;
}
