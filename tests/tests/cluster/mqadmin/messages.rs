//! Messages in and out of files; search, resend, purge, and the content of pending messages.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::v2::MessageType;
use raftmq_client::{ClientConfig, FilterExpression, Message, Producer, SimpleConsumer};
use serde_json::{Value, json};
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::shell::{Shell, assert_has};

pub(super) fn config(cluster: &Cluster) -> ClientConfig {
    ClientConfig::new(&cluster.nameservers[0].address.to_string()).expect("an address")
}

pub(super) async fn producer(cluster: &Cluster, topic: &str) -> Producer {
    Producer::builder(config(cluster)).topic(topic).build().await.expect("it starts")
}

pub(super) async fn consumer(cluster: &Cluster, group: &str, topic: &str) -> SimpleConsumer {
    let builder = SimpleConsumer::builder(config(cluster), group);
    let builder = builder.await_duration(Duration::from_millis(200));
    builder.subscribe(topic, FilterExpression::all()).build().await.expect("it starts")
}

/// Receives and acknowledges this many messages, and returns their bodies.
pub(super) async fn consume(consumer: &SimpleConsumer, count: usize) -> Vec<Vec<u8>> {
    let mut bodies = Vec::new();
    eventually("the messages arrive", ELECTION, async || {
        for message in consumer.receive(32, Duration::from_secs(60)).await.unwrap_or_default() {
            consumer.ack(&message).await.expect("it is acknowledged");
            bodies.push(message.body().to_vec());
        }
        if bodies.len() >= count { Ok(()) } else { Err(bodies.len().to_string()) }
    })
    .await;
    bodies
}

async fn export(shell: &Shell<'_>, flags: &str) -> Vec<Value> {
    let text = shell.ok(&format!("exportMessages {flags}")).await;
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// The messages of each message group in order, without their place.
fn by_message_group(mut records: Vec<Value>) -> BTreeMap<String, Vec<Value>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for record in &mut records {
        for key in ["topic", "broker", "queue", "offset", "stored_ms"] {
            record[key].take();
        }
        groups.entry(record["message_group"].to_string()).or_default().push(record.take());
    }
    groups
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_is_imported_with_every_byte_and_in_order() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic_of("steps", 2, MessageType::Fifo).await;
    cluster.topic_of("copy", 3, MessageType::Fifo).await;
    let sender = producer(&cluster, "steps").await;
    let mut sent = Vec::new();
    for number in 0..=255_u8 {
        let body = vec![number, 0xff, b'\n', 0, number];
        let message = Message::new("steps", body.clone())
            .message_group(format!("account-{}", number % 7))
            .tag("步骤")
            .key(format!("key-{number}"))
            .property("number", number.to_string())
            .property("text", "a \"b\" \\ 订单");
        sender.send(message).await.expect("it is stored");
        sent.push(body);
    }

    let file = shell.file("steps.jsonl", "");
    assert_eq!(shell.json(&format!("exportMessages -t steps -f {file}")).await["messages"], 256);
    let import = format!("importMessages -t copy -f {file}");
    assert_eq!(shell.json(&import).await["stored"], 256);
    let original = by_message_group(export(&shell, "-t steps").await);
    assert_eq!(by_message_group(export(&shell, "-t copy").await), original);
    let mut received = consume(&consumer(&cluster, "reader", "copy").await, 256).await;
    received.sort();
    assert_eq!(received, sent);

    let (code, repeated) = shell.run(&import).await;
    assert_ne!(code, 0);
    assert_has(&repeated, "already has 256 of these 256");
    assert_eq!(shell.json(&format!("{import} --skipExisting")).await["stored"], 0);
    let found = export(&shell, "-t copy --sql number>=250").await;
    assert_eq!(found.len(), 6);
    let printed = shell.json("printMsg -t copy --sql number>=250").await;
    assert_eq!(printed["messages"].as_array().map(Vec::len), Some(6));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_lines_are_imported_whole_or_not_at_all_and_printed_beyond_a_page() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic("lines", 2).await;
    let good = "{\"body\":\"a\"}\n".repeat(1500);
    let bad = shell.file("bad.jsonl", good + "{\"body\":\"a\",\"tags\":\"b\"}\n");
    assert_has(&shell.exits(1, &format!("importMessages -t lines -f {bad}")).await, "line 1501");
    assert_eq!(export(&shell, "-t lines").await, [Value::Null; 0]);

    let lines: Vec<String> = (0..2500).map(|number| format!("line {}", number / 2)).collect();
    let start = shell.file("start.txt", lines[..1200].join("\r\n"));
    let whole = shell.file("whole.txt", lines.join("\r\n"));
    shell.ok(&format!("importMessages -t lines -f {start}")).await;
    let rest = shell.json(&format!("importMessages -t lines -f {whole} --skipExisting")).await;
    assert_eq!([&rest["existing"], &rest["stored"]], [1200, 1300]);
    let bodies: Vec<_> =
        export(&shell, "-t lines").await.iter().map(|it| it["body"].clone()).collect();
    assert_eq!(bodies, lines);
    let printed = shell.json("printMsg -t lines -m 2000").await;
    assert_eq!(printed["messages"].as_array().map(Vec::len), Some(2000));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resent_message_reaches_one_consumer_group_also_after_a_failover() {
    let cluster = Cluster::of(3).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    let mut consumers = Vec::new();
    for group in ["billing", "audit"] {
        shell.ok(&format!("updateSubGroup -g {group}")).await;
        consumers.push(consumer(&cluster, group, "orders").await);
    }
    shell.ok("sendMessage -t orders -p first").await;
    for consumer in &consumers {
        assert_eq!(consume(consumer, 1).await, [b"first"]);
    }
    shell.ok("resendMessage -g billing -t orders -b broker-a -q 0 -o 0").await;
    shell.exits(1, "resendMessage -g billing -t orders -b broker-a -q 0 -o 9").await;
    shell.ok("sendMessage -t orders -p other").await;
    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    assert_eq!(consume(&consumers[0], 2).await, [b"first", b"other"]);
    assert_eq!(consume(&consumers[1], 1).await, [b"other"]);
    cluster.replicas_agree().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_deletes_up_to_its_time_in_every_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 2).await;
    for body in ["old", "new"] {
        let file = shell.file("lines", format!("{body}\n").repeat(20));
        shell.ok(&format!("importMessages -t orders -f {file} --spread")).await;
    }
    let all = export(&shell, "-t orders").await;
    let first_new = &all.iter().find(|it| it["body"] == "new").expect("a message")["stored_ms"];
    let purge = format!("purgeMessages -t orders -e {first_new}");
    assert_eq!(shell.json(&format!("{purge} --dryRun")).await["messages"], 20);
    assert_ne!(shell.run(&purge).await.0, 0);
    assert_eq!(export(&shell, "-t orders").await, all);
    assert_eq!(shell.json(&format!("{purge} --yes")).await["messages"], 20);
    assert_eq!(export(&shell, "-t orders").await, all[20..]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_exported_and_discarded() {
    let cluster = Cluster::of(1).set("limits.invisible_min", "10ms").start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    shell.ok("updateSubGroup -g billing -r 0").await;
    let consumer = consumer(&cluster, "billing", "orders").await;
    shell.ok("sendMessage -t orders -p poison -k order-7").await;
    let letters = eventually("it is a dead letter", ELECTION, async || {
        drop(consumer.receive(1, Duration::from_millis(10)).await);
        match shell.run("exportMessages -g billing").await {
            (0, text) if !text.is_empty() => Ok(text),
            (_, text) => Err(text),
        }
    })
    .await;
    let letter: Value = serde_json::from_str(&letters).expect("one line");
    assert_eq!(
        [&letter["topic"], &letter["group"], &letter["body"]],
        ["orders", "billing", "poison"]
    );

    assert_eq!(shell.json("discardDeadLetters -g billing --yes").await["messages"], 1);
    assert_eq!(export(&shell, "-g billing").await, [Value::Null; 0]);
    shell.ok("dlqRedrive -g billing -m 10").await;
    assert_eq!(export(&shell, "-t orders").await.len(), 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_and_a_pending_timer_show_their_key_and_body() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic_of("payments", 1, MessageType::Transaction).await;
    cluster.topic_of("reminders", 1, MessageType::Delay).await;
    let sender = producer(&cluster, "payments").await;
    let half = Message::new("payments", "pay 5").key("order-7");
    let _open = sender.send_transactional(half).await.expect("it is stored");
    shell.ok("sendMessage -t reminders -p later -k order-8 --delayMs 3600000").await;

    let content = |it: &Value| json!([it["keys"], it["body"]]);
    let open = shell.json("txList -t payments").await;
    assert_eq!(content(&open["transactions"][0]), json!([["order-7"], "pay 5"]));
    let timers = shell.json("timerList -t reminders").await;
    assert_eq!(content(&timers["messages"][0]), json!([["order-8"], "later"]), "{timers}");
    cluster.finish().await;
}
