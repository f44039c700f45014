//! `printMsg --last` and `--follow`.

use std::ops::Range;

use serde_json::Value;
use tests::Cluster;

use super::running::Running;
use super::shell::{Shell, assert_has};

fn bodies(numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("{number:04}")).collect()
}

/// Stores the numbers in all queues, many of them in the same millisecond.
async fn store(shell: &Shell<'_>, numbers: Range<u32>) {
    let file = shell.file("lines", bodies(numbers).join("\n"));
    shell.ok(&format!("importMessages -t orders -f {file} --spread")).await;
}

async fn printed(shell: &Shell<'_>, flags: &str) -> Vec<String> {
    let report = shell.json(&format!("printMsg {flags}")).await;
    let messages = report["messages"].as_array().expect("a list");
    messages.iter().map(body).collect()
}

fn body(message: &Value) -> String {
    message["body"].as_str().expect("a body").to_owned()
}

fn sorted(mut bodies: Vec<String>) -> Vec<String> {
    bodies.sort();
    bodies
}

fn follow(cluster: &Cluster, flags: &str) -> Running {
    Running::start(&format!("printMsg -f {flags} -n {}", cluster.nameservers[0].address))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_messages_are_the_end_of_an_export() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 2).await;
    assert!(printed(&shell, "-t orders --last 5").await.is_empty());

    store(&shell, 0..200).await;
    shell.ok("sendMessage -t orders -p tagged -c red").await;
    store(&shell, 200..400).await;

    let export = shell.ok("exportMessages -t orders").await;
    let all: Vec<String> =
        export.lines().map(|line| body(&serde_json::from_str(line).expect("JSON"))).collect();
    for count in [1, 7, 250, 1000] {
        let last = printed(&shell, &format!("-t orders --last {count}")).await;
        assert_eq!(last, all[all.len().saturating_sub(count)..], "{count}");
    }

    assert_eq!(printed(&shell, "-t orders --last 3 -s red -b -1h").await, ["tagged"]);
    assert!(printed(&shell, "-t orders --last 3 -e -1h").await.is_empty());
    assert_has(
        &shell.exits(1, "printMsg -t orders --last 3 -a broker-a -i 9").await,
        "no such queue",
    );
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn last_messages_that_are_too_large_to_hold_are_printed_all_the_same() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    let large: Vec<_> = bodies(0..14).iter().map(|number| number.repeat(750_000)).collect();
    let file = shell.file("lines", large.join("\n"));
    shell.ok(&format!("importMessages -t orders -f {file}")).await;

    assert!(printed(&shell, "-t orders --last 12").await == large[2..]);
    assert_eq!(shell.ok("printMsg -t orders --last 12 -d false").await.lines().count(), 12);
    assert_eq!(printed(&shell, "-t orders --last 1 -f true").await.len(), 1, "RocketMQ's flag");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_prints_each_message_once_across_new_queues_and_a_leader_change() {
    let cluster = Cluster::of(3).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 2).await;
    store(&shell, 0..100).await;

    let last = printed(&shell, "-t orders --last 10").await;
    let mut tail = follow(&cluster, "-t orders --last 10 --json");
    assert_eq!(tail.bodies(10).await, last);

    shell.ok("updateTopic -t orders -w 4").await;
    store(&shell, 100..400).await;

    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    store(&shell, 400..700).await;
    assert_eq!(sorted(tail.bodies(600).await), bodies(100..700));

    tail.interrupt();
    assert_eq!(tail.line().await, None);
    assert_eq!(tail.close().await, (Some(0), String::new()));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_finds_new_lite_topics_and_ends_with_its_pipe() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t chat -a +message.type=LITE").await;
    shell.ok("sendMessage -t chat -p first --liteTopic room-1").await;

    let mut tail = follow(&cluster, "-t chat -b -1h");
    assert_has(&tail.line().await.expect("a line"), "\tfirst");
    shell.ok("sendMessage -t chat -p second --liteTopic room-2").await;
    assert_has(&tail.line().await.expect("a line"), "\tsecond");

    // No further message arrives, so no write can reveal that the pipe is closed.
    assert_eq!(tail.close().await, (Some(0), String::new()));
    cluster.finish().await;
}
