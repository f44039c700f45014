//! Quotas and deletions that a broker group has missed, and what `apply` says of them.

use futures::future::join_all;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::{BrokerGroup, Cluster, eventually};

use super::shell::{Shell, assert_has};
use crate::remoting::{of_queue, open_served, send};

/// The exit code of `apply --dryRun` for a difference.
const DRIFT: i32 = 5;

/// A classic connection to the group's only broker, which needs the topic `orders`.
async fn connect(group: &BrokerGroup) -> Connection {
    let (leader, _) = group.leader().await;
    open_served(leader.addresses.client).await
}

/// Runs commands that fail because a broker group is down, and returns their outputs.
async fn run_without_a_group(shell: &Shell<'_>, lines: &[&str]) -> Vec<String> {
    let runs = lines.iter().map(|line| async move {
        let (code, output) = shell.run(line).await;
        assert!(code != 0 && output.contains("broker-"), "{line}: {code}: {output}");
        output
    });
    join_all(runs).await
}

/// Repeats a command until it has this exit code and its output passes the check.
async fn until(shell: &Shell<'_>, line: &str, code: i32, check: impl Fn(&str) -> bool) -> String {
    eventually(line, CATCH_UP, async || match shell.run(line).await {
        (found, output) if found == code && check(&output) => Ok(output),
        (found, output) => Err(format!("{found}: {output}")),
    })
    .await
}

/// The second broker group misses that one quota is raised, and another lifted. Returns the command
/// that applies a file with the new quotas.
async fn miss_quotas(shell: &Shell<'_>) -> String {
    let lagging = &shell.0.groups[1];
    shell.0.topic("orders", 1).await;
    shell.ok("updateQuota -t orders --messages 1").await;
    shell.ok("updateQuota -g billing --messages 1").await;

    lagging.kill();
    let changes = ["updateQuota -t orders --messages 9000", "updateQuota -g billing --messages 0"];
    run_without_a_group(shell, &changes).await;
    lagging.start();

    let specs = "quotas: {topics: {orders: {messages_per_second: 9000}}}";
    format!("apply -f {}", shell.file("mq.yaml", specs))
}

async fn assert_takes_a_burst(group: &BrokerGroup) {
    let mut connection = connect(group).await;
    for _ in 0..50 {
        connection.ok(send("orders", "burst")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_and_a_lifted_quota_catch_up() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    let apply = miss_quotas(&shell).await;

    until(&shell, &format!("{apply} --dryRun"), 0, |output| output.contains("matches")).await;
    until(&shell, "quotaList", 0, |output| !output.contains("billing")).await;
    assert_takes_a_burst(&cluster.groups[1]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_deletion_deletes_nothing_later_and_its_leftovers_are_shown() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    let lagging = &cluster.groups[1];

    let topics = ["orders", "shared", "removed"];
    for topic in topics {
        cluster.topic(topic, 1).await;
    }
    shell.ok("updateTopic -t alone -b broker-b -w 1").await;
    shell.ok("updateSubGroup -g ledger -o true").await;
    for group in &cluster.groups {
        connect(group).await.ok(of_queue(15).with("commitOffset", 0)).await;
    }
    let mut connection = connect(lagging).await;
    for topic in ["shared", "removed", "alone"] {
        connection.ok(send(topic, "before")).await;
    }
    shell.ok("deleteTopic -t removed -b broker-a --force --yes").await;

    lagging.kill();
    let deletions = [
        "deleteTopic -t alone --yes",
        "deleteTopic -t shared --yes",
        "deleteSubGroup -g billing --yes",
        "deleteSubGroup -g ledger --yes",
        "updateQuota -t orders --messages 9000",
    ];
    let outputs = run_without_a_group(&shell, &deletions).await;
    assert_has(&outputs[0], "broker-b: ");
    assert!(!outputs[0].contains("done on"), "{}", outputs[0]);
    for output in &outputs[1..4] {
        assert_has(output, "partly applied: done on broker-a; not done on broker-b");
    }

    // The quota shows that the returning broker group has compared itself with the other.
    lagging.start();
    let specs = "quotas: {topics: {orders: {messages_per_second: 9000}}}";
    let apply = format!("apply -f {} --dryRun", shell.file("mq.yaml", specs));
    let applied = until(&shell, &apply, 0, |output| output.contains("matches")).await;
    for command in
        ["deleteTopic -t shared", "deleteSubGroup -g billing", "deleteSubGroup -g ledger"]
    {
        assert_has(&applied, &format!("on broker-b; to finish it, run: mqadmin {command}"));
    }
    let listed = shell.ok("topicList").await;
    assert_eq!(listed.matches("a failed deletion").count(), 1, "{listed}");
    assert_has(&listed, "has left the topic shared on broker-b");
    for topic in ["shared", "removed", "alone"] {
        assert_has(&shell.ok(&format!("exportMessages -t {topic}")).await, "before");
    }

    // It is drift if the file lists it, or prunes it.
    let none = shell.file("none.yaml", "topics:");
    let prune = format!("apply -f {none} --prune shared --deleteUnread --dryRun");
    assert_has(&shell.exits(DRIFT, &prune).await, "- topic shared");
    let file = shell.file("shared.yaml", "topics: {shared: {queues: 1}}");
    assert_has(&shell.ok(&format!("apply -f {file}")).await, "~ topic shared: missing on broker-a");

    shell.ok(deletions[2]).await;
    shell.ok(deletions[3]).await;
    let applied = shell.ok(&apply).await;
    assert!(!applied.contains("a failed deletion"), "{applied}");
    cluster.finish().await;
}
