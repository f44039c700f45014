//! Property test: after a random history, a new consumer group gets the same messages from an
//! exported and imported copy as from the topic.

mod history;
mod readers;

use std::time::Duration;

use proto::admin::operation::Kind;
use proto::admin::{BrowseMessagesRequest, BrowsedMessage, ResendMessage, ScanMessagesRequest};
use raftmq_client::{LiteOffset, Message, SimpleConsumer};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tests::cluster::DRAIN;
use tests::operation;
use tests::{Cluster, eventually};

use self::history::History;
use self::readers::Sequences;
use super::messages::{consume, consumer, producer};
use super::shell::{Shell, assert_has};
use crate::calls::{client_config, text};

const SEEDS: u64 = 4;
const QUEUES: u32 = 2;
const LITE_TOPICS: [&str; 3] = ["a", "b", "c"];
const LITE_STEPS: usize = 30;
/// The body of the last message of each lite topic.
const LAST: &str = "last";

/// All queue entries of a topic.
async fn browse(cluster: &Cluster, topic: &str) -> Vec<BrowsedMessage> {
    let mut request = BrowseMessagesRequest { topic: topic.to_owned(), ..Default::default() };

    let mut entries = Vec::new();
    loop {
        let scan = ScanMessagesRequest::from(request.clone());
        let response = cluster.nodes[0].rpc().admin().scan_messages(scan).await;
        let page = response.expect("a response").into_inner();
        assert_eq!(page.error, None);

        entries.extend(page.messages);
        if page.next.is_none() {
            return entries;
        }
        request.before = page.next;
    }
}

/// Resends a random entry of the topic to the consumer group.
async fn resend_any(cluster: &Cluster, random: &mut StdRng, topic: &str, group: &str) {
    let mut entries = browse(cluster, topic).await;
    let entry = entries.swap_remove(random.random_range(0..entries.len()));
    let stored = entry.stored.expect("a place");

    let request = ResendMessage {
        topic: topic.to_owned(),
        group: group.to_owned(),
        broker_name: stored.broker_name,
        queue_id: stored.queue_id,
        offset: stored.offset,
        ..Default::default()
    };
    operation::apply(&cluster.nodes[0].rpc(), Kind::ResendMessage(request)).await;
}

/// Returns the number of entries that the export has left out.
async fn copy(shell: &Shell<'_>, from: &str, to: &str) -> u64 {
    let file = shell.file("export.jsonl", "");
    let exported = shell.json(&format!("exportMessages -t {from} -f {file}")).await;
    shell.ok(&format!("importMessages -t {to} -f {file}")).await;
    exported["left_out"].as_u64().expect("a count")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_consumer_group_gets_the_same_from_a_copy_after_any_history() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    // Classic connections wait for this topic.
    cluster.topic("orders", 1).await;

    let mut left_out = 0;
    let mut copies_for_all = 0;
    for seed in 0..SEEDS {
        let original = format!("original-{seed}");
        let imported = format!("imported-{seed}");
        for topic in [&original, &imported] {
            history::create_topic(&cluster, topic).await;
        }

        History::new(&cluster, &original, seed).await.run().await;
        left_out += copy(&shell, &original, &imported).await;

        let expected = readers::grpc(&cluster, &original).await;
        assert_eq!(readers::grpc(&cluster, &imported).await, expected, "seed {seed}");
        assert_eq!(
            readers::classic(&cluster, &imported).await,
            readers::classic(&cluster, &original).await,
            "seed {seed}"
        );

        let mut for_all = browse(&cluster, &original).await;
        for_all.retain(|entry| entry.only_for_group.is_empty());
        assert_eq!(for_all.len(), expected.values().map(Vec::len).sum::<usize>(), "seed {seed}");
        copies_for_all += for_all.iter().filter(|entry| entry.is_copy).count();
    }

    assert!(left_out > 0 && copies_for_all > 0, "{left_out} and {copies_for_all} copies");
    cluster.finish().await;
}

/// The bodies that a new consumer group gets from each lite topic.
async fn read_lite_topics(shell: &Shell<'_>, topic: &str) -> Sequences<String> {
    let group = format!("reader-of-{topic}");
    shell.ok(&format!("updateSubGroup -g {group} --attributes +lite.bind.topic={topic}")).await;

    let builder = SimpleConsumer::builder(client_config(shell.0), &group).bind_topic(topic);
    let consumer = builder.await_duration(Duration::ZERO).build().await.expect("a consumer");
    for name in LITE_TOPICS {
        let lite = consumer.lite().expect("it is bound");
        lite.subscribe(name, LiteOffset::First).await.expect("subscribed");
    }

    let mut bodies = Sequences::<String>::new();
    eventually("every lite topic is read to its end", DRAIN, async || {
        for message in consumer.receive(32, DRAIN).await.unwrap_or_default() {
            consumer.ack(&message).await.expect("acknowledged");
            let name = message.lite_topic().expect("a lite topic").to_owned();
            bodies.entry(name).or_default().push(text(&message));
        }

        let ends = bodies.values().flatten().filter(|body| *body == LAST).count();
        if ends == LITE_TOPICS.len() { Ok(()) } else { Err(format!("{bodies:?}")) }
    })
    .await;
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_consumer_group_gets_the_same_from_a_copy_of_lite_topics() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    for topic in ["chat", "copy"] {
        shell.ok(&format!("updateTopic -t {topic} -a +message.type=LITE")).await;
    }
    shell.ok("updateSubGroup -g gateway --attributes +lite.bind.topic=chat").await;

    let sender = producer(&cluster, "chat").await;
    let mut random = StdRng::seed_from_u64(0);
    let mut resent = 0;
    for step in 0..LITE_STEPS {
        let name = LITE_TOPICS[random.random_range(0..LITE_TOPICS.len())];
        sender.send(Message::new("chat", step.to_string()).lite_topic(name)).await.expect("stored");

        if random.random_ratio(1, 2) {
            resend_any(&cluster, &mut random, "chat", "gateway").await;
            resent += 1;
        }
    }
    for name in LITE_TOPICS {
        sender.send(Message::new("chat", LAST).lite_topic(name)).await.expect("stored");
    }

    assert_eq!(copy(&shell, "chat", "copy").await, resent);
    assert_eq!(read_lite_topics(&shell, "copy").await, read_lite_topics(&shell, "chat").await);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_whose_original_is_gone_is_exported_on_request() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    shell.ok("sendMessage -t orders -p only").await;
    consume(&consumer(&cluster, "billing", "orders").await, 1).await;
    shell.ok("resendMessage -g billing -t orders -b broker-a -q 0 -o 0").await;

    let resent = browse(&cluster, "orders").await.remove(0);
    assert_eq!((resent.only_for_group.as_str(), resent.is_copy), ("billing", true));
    let resent_ms = resent.stored.expect("a place").stored_ms;
    shell.ok(&format!("purgeMessages -t orders -e {resent_ms} --yes")).await;
    shell.ok("deleteSubGroup -g billing --yes").await;

    let export = format!("exportMessages -t orders -f {}", shell.file("export.jsonl", ""));
    let output = shell.ok(&export).await;
    assert_has(&output, "0 messages of orders");
    assert_has(&output, "1 copies that only one consumer group receives");
    assert_eq!(shell.json(&format!("{export} --includeResent")).await["messages"], 1);
    cluster.finish().await;
}
