//! The findings of `consumerProgress`, and the results of searches.

use std::time::{Duration, Instant, UNIX_EPOCH};

use proto::clock::wall_now;
use raftmq_client::{FilterExpression, Message, SimpleConsumer};
use serde_json::{Value, json};
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::messages::{config, consume, consumer, producer};
use super::shell::Shell;

const HOUR: Duration = Duration::from_hours(1);

async fn kinds(shell: &Shell<'_>, group: &str) -> Vec<Value> {
    let progress = shell.json(&format!("consumerProgress -g {group}")).await;
    progress["obstacles"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|one| one["kind"].clone())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_in_the_cache_of_a_working_consumer_is_not_stuck() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1").await;
    shell.ok("checkMsgSendRT -t orders -a 32").await;

    // The working one gets its messages first, so they are the older ones.
    let working = consumer(&cluster, "working", "orders").await;
    let hung = consumer(&cluster, "hung", "orders").await;
    let mut caches = [Vec::new(), Vec::new()];
    for (consumer, cache) in [&working, &hung].into_iter().zip(&mut caches) {
        eventually("it has all", CATCH_UP, async || {
            cache.extend(consumer.receive(32, HOUR).await.unwrap_or_default());
            if cache.len() == 32 { Ok(()) } else { Err(cache.len().to_string()) }
        })
        .await;
    }

    let mut cached = caches[0].iter();
    let mut last_ack = Instant::now();
    eventually("the hung consumer is found", Duration::from_mins(2), async || {
        if last_ack.elapsed() > Duration::from_secs(5) {
            working.ack(cached.next().expect("some are left")).await.expect("it is acknowledged");
            last_ack = Instant::now();
        }
        let found = kinds(&shell, "hung").await;
        if found == [json!("stuck_message")] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    assert_eq!(kinds(&shell, "working").await, [Value::Null; 0]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_found_while_it_waits_and_after_a_reset_has_skipped_it() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1 -a +message.type=MIXED").await;
    let producer = producer(&cluster, "orders").await;

    let due = UNIX_EPOCH + Duration::from_millis(wall_now().0) + HOUR;
    let delayed = Message::new("orders", "later").key("ann").deliver_at(due);
    producer.send(delayed).await.expect("it is sent");
    let by_key = shell.json("queryMsgByKey -t orders -k ann").await;
    assert_eq!(by_key["pending"][0]["state"], "DELAYED");
    let id = by_key["pending"][0]["id"].as_str().expect("an id");
    assert_eq!(shell.json(&format!("queryMsgById -i {id}")).await["pending"], by_key["pending"]);

    shell.ok("updateSubGroup -g billing").await;
    shell.ok("sendMessage -t orders -p now").await;
    let state = async || {
        let found = shell.json("queryMsgByOffset -t orders -b broker-a -i 0 -o 0").await;
        found["messages"][0]["tracks"][0]["state"].clone()
    };
    shell.ok("skipAccumulatedMessage -g billing -t orders --yes").await;
    assert_eq!(state().await, "SKIPPED");

    shell.ok("resetOffsetByTime -g billing -t orders -s 0 --yes").await;
    consume(&consumer(&cluster, "billing", "orders").await, 1).await;
    shell.ok("skipAccumulatedMessage -g billing -t orders --yes").await;
    assert_eq!(state().await, "CONSUMED");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeline_of_an_imported_message_has_nothing_of_the_deleted_topic() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    let create = "updateTopic -t orders -w 1 --trace true";
    shell.ok(create).await;
    let id = shell.json("sendMessage -t orders -p paid").await["message_id"].clone();
    let query = format!("queryMsgById -t orders -i {}", id.as_str().expect("an id"));

    let billing = consumer(&cluster, "billing", "orders").await;
    consume(&billing, 1).await;
    billing.close().await;
    assert!(shell.ok(&query).await.contains("ACKNOWLEDGED"));

    let file = shell.file("orders.jsonl", shell.ok("exportMessages -t orders").await);
    shell.ok("deleteTopic -t orders --yes").await;
    shell.ok(create).await;
    shell.ok(&format!("importMessages -t orders -f {file}")).await;

    let timeline = shell.ok(&query).await;
    assert!(!timeline.contains("ACKNOWLEDGED") && !timeline.contains("REPEATED"), "{timeline}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_is_shown_for_its_consumer_group_alone() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1").await;

    let _bystander = consumer(&cluster, "bill", "orders").await;
    let _wide = consumer(&cluster, "billing", "orders").await;
    let narrow = SimpleConsumer::builder(config(&cluster), "billing");
    let _narrow = narrow.subscribe("orders", FilterExpression::tag("paid")).build().await.unwrap();

    for command in ["consumerConnection", "consumerStatus"] {
        let count = async |group: &str| {
            let (_, output) = shell.run(&format!("{command} -g {group}")).await;
            output.matches("conflict: consumer group billing ").count()
        };
        eventually("the conflict is shown", CATCH_UP, async || match count("billing").await {
            1 => Ok(()),
            count => Err(format!("{command}: {count}")),
        })
        .await;
        assert_eq!(count("bill").await, 0, "{command}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_that_looks_like_an_empty_value_is_shown() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    shell.ok("updateTopic -t orders -w 1").await;
    shell.ok("sendMessage -t orders -p {}").await;

    let shown = shell.ok("queryMsgByOffset -t orders -b broker-a -i 0 -o 0").await;
    let is_body = |line: &str| line.split_whitespace().eq(["body", "{}"]);
    assert!(shown.lines().any(is_body), "{shown}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_progress_of_all_consumer_groups_has_the_broker_groups_that_respond() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    shell.ok("updateSubGroup -g billing").await;
    shell.ok("resetOffsetByTime -g billing -t orders -s 0 --yes").await;
    shell.ok("checkMsgSendRT -t orders -a 10").await;
    let queues = shell.json("consumerProgress -g billing").await["queues"].take();
    assert_eq!(queues[0]["broker"], "broker-a");

    cluster.groups[1].kill();
    let output = shell.exits(3, "consumerProgress --json").await;
    let shown: Value =
        serde_json::Deserializer::from_str(&output).into_iter().next().unwrap().unwrap();

    let billing = shown["groups"].as_array().unwrap().iter().find(|one| one["group"] == "billing");
    assert_ne!(queues[0]["lag"], 0);
    assert_eq!(billing.unwrap()["lag"], queues[0]["lag"], "{output}");
    assert!(output.contains("broker-b"), "{output}");
    assert!(shell.exits(3, "consumerProgress").await.contains("these numbers leave out"));
    cluster.no_panics();
}
