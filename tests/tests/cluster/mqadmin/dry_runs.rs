//! `updateTopic --dryRun` and `deleteTopic --dryRun` show their effect, and have none.

use serde_json::json;
use tests::Cluster;

use super::shell::{Shell, assert_has};

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_of_an_update_shows_the_differences_and_the_loss() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);

    assert_eq!(shell.json("updateTopic -t orders -w 2 --dryRun").await["action"], "create");
    shell.exits(1, "topicStatus -t orders").await;

    shell.ok("updateTopic -t orders -w 2").await;
    shell.ok("checkMsgSendRT -t orders -a 10 -s 10240").await;
    let before = shell.ok("exportSpec").await;

    assert_eq!(shell.json("updateTopic -t orders -w 2 --dryRun").await["action"], "none");
    let wider = shell.json("updateTopic -t orders -w 4 --dryRun").await;
    assert_eq!(wider["action"], "update");
    assert_eq!(wider["topic"]["queues_per_broker"], 4);
    assert_has(&shell.ok("updateTopic -t orders -w 4 --dryRun").await, "2 -> 4");

    let shorter = shell.ok("updateTopic -t orders --retentionMs 1 --dryRun").await;
    assert_has(&shorter, "10 unread messages would expire");
    let smaller = shell.ok("updateTopic -t orders --retentionBytes 1KiB --dryRun").await;
    assert_has(&smaller, "sends are refused");
    assert!(!smaller.contains("would expire"), "{smaller}");
    shell.exits(1, "updateTopic -t orders -b broker-z --dryRun").await;

    assert_eq!(shell.ok("exportSpec").await, before);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_of_a_deletion_counts_the_messages_and_foresees_a_refusal() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1 -b broker-a").await;
    shell.ok("checkMsgSendRT -t orders -a 10").await;

    let whole = shell.json("deleteTopic -t orders --dryRun").await;
    assert_eq!([&whole["action"], &whole["messages"]], [&json!("delete"), &json!(10)]);
    assert_has(&shell.ok("deleteTopic -t orders --dryRun --yes").await, "no consumer group reads");
    assert_eq!(shell.json("deleteTopic -t absent --dryRun").await["action"], "none");

    let removal = "deleteTopic -t orders -b broker-a --dryRun";
    assert_has(&shell.exits(1, removal).await, "no other writable broker");
    shell.ok("updateTopic -t orders -w 1 -b broker-b").await;
    assert_has(&shell.exits(1, removal).await, "queues are still writable");
    assert_eq!(shell.json(&format!("{removal} --force --yes")).await["messages"], 10);

    let kept = shell.json("printMsg -t orders").await;
    assert_eq!(kept["messages"].as_array().map(Vec::len), Some(10));
    cluster.finish().await;
}
