//! Taking topics off a broker group.

use proto::remoting::Frame;
use raftmq_client::{Message, Producer};
use serde_json::{Value, json};
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::classic::{Client, bodies};
use super::{
    A, B, TOPIC, admin, client_config, consume, consumer, start, stored, try_admin, until_done,
};

/// Sends over gRPC, so that no removal waits for classic routes. Each broker group gets some.
async fn send(cluster: &Cluster, numbers: std::ops::Range<u32>) {
    let producer = Producer::builder(client_config(cluster)).topic(TOPIC).build();
    let producer = producer.await.expect("a producer");
    for number in numbers {
        producer.send(Message::new(TOPIC, number.to_string())).await.expect("stored");
    }
}

/// The kinds that `retireBroker` waits for, each after its topic.
async fn waits_for(cluster: &Cluster) -> Vec<String> {
    let retire = format!("retireBroker -b {B} --deleteHistory --yes --json");
    let (code, output) = try_admin(cluster, &retire).await;
    assert_eq!(code, 1, "{output}");
    // Standard error has a warning before the report, and the failure after it.
    let from_report = &output[output.find('{').unwrap_or(0)..];
    let report = serde_json::Deserializer::from_str(from_report).into_iter::<Value>().next();
    let report = report.and_then(Result::ok).unwrap_or_else(|| panic!("{output}"));
    let text = |it: &Value, name: &str| it[name].as_str().expect("a text").to_owned();
    let pending = report["pending"].as_array().expect("a list").iter();
    pending.map(|it| format!("{} {}", text(it, "topic"), text(it, "kind"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offline_group_with_offsets_elsewhere_keeps_its_messages() {
    let cluster = start(1, &[A, B], "-w 2").await;
    assert_eq!(Client::of(&cluster, A, "nightly").await.commit(0, 0).await.code, 0);
    send(&cluster, 0..40).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -b {B} -w 0")).await;
    assert_eq!(consume(&consumer(&cluster, "billing").await, 40).await.len(), 40);

    assert_eq!(admin(&cluster, "consumerProgress -g nightly").await["lag"], 40);
    let delete = format!("deleteTopic -t {TOPIC} -b {B} --yes");
    let (code, output) = try_admin(&cluster, &delete).await;
    assert!(code == 1 && output.contains("unconsumed by group nightly"), "{code}: {output}");
    assert_eq!(stored(&cluster).await, 40);

    let nightly = consumer(&cluster, "nightly").await;
    assert_eq!(consume(&nightly, 40).await.len(), 40);
    admin(&cluster, &delete).await;
    // Its route still names the broker group that the topic has left.
    send(&cluster, 40..41).await;
    assert_eq!(consume(&nightly, 1).await, ["40".to_owned()].into());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_waits_for_broadcasting_members_and_for_classic_routes() {
    let cluster = start(1, &[A, B], "-w 1").await;
    let mut member = Client::of(&cluster, B, "caches").await;
    member.join("BROADCASTING").await;
    member.send(0..1, 3, "m").await;
    Client::of(&cluster, B, "billing").await.consume(0).await;
    assert_eq!(waits_for(&cluster).await, ["orders unpulled", "orders stale_routes"]);
    assert_eq!(bodies(&member.pull(0, 0).await).len(), 3);
    member.pull(0, 3).await;
    assert_eq!(waits_for(&cluster).await, ["orders stale_routes"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_group_is_retired_once_its_retries_and_dead_letters_are_gone() {
    let cluster = start(1, &[A, B], "-w 1").await;
    send(&cluster, 0..40).await;
    let mut billing = Client::of(&cluster, B, "billing").await;
    for (offset, delay_level) in [(0, 1), (1, -1)] {
        // The physical offset of a record holds its ticket.
        let record = billing.pull(0, offset).await.body;
        let ticket = u64::from_be_bytes(record[28..36].try_into().expect("eight bytes"));
        let record = String::from_utf8_lossy(&record);
        let id =
            record.split_once("UNIQ_KEY\u{1}").and_then(|(_, rest)| rest.split('\u{2}').next());
        let back = Frame::new(36).with("group", "billing").with("originMsgId", id.expect("an id"));
        billing.connection.ok(back.with("offset", ticket).with("delayLevel", delay_level)).await;
    }
    billing.consume(0).await;

    let topics = admin(&cluster, "topicList").await;
    let on_b = |topic: &&Value| topic["placement"].to_string().contains(B);
    let on_b = topics["topics"].as_array().expect("topics").iter().filter(on_b);
    let names: Value = on_b.map(|topic| topic["name"].clone()).collect();
    assert_eq!(names, json!(["%DLQ%billing", "%RETRY%billing", TOPIC]));
    eventually("the retry counts as lag", DRAIN, async || {
        let progress = admin(&cluster, "consumerProgress -g billing").await["queues"].to_string();
        if progress.contains("%RETRY%billing") { Ok(()) } else { Err(progress) }
    })
    .await;
    assert_eq!(waits_for(&cluster).await, ["%RETRY%billing unconsumed", "%DLQ%billing unconsumed"]);

    admin(&cluster, "dlqRedrive -g billing").await;
    assert_eq!(waits_for(&cluster).await, ["%RETRY%billing unconsumed"]);
    let retries = Frame::new(15).with("consumerGroup", "billing").with("topic", "%RETRY%billing");
    billing.connection.ok(retries.with("queueId", 0).with("commitOffset", 2)).await;
    let retired =
        admin(&cluster, &format!("retireBroker -b {B} --wait 5 --deleteHistory --yes")).await;
    assert_eq!(retired["removed"], json!([TOPIC, "%RETRY%billing", "%DLQ%billing"]));

    // Nothing names it any more, so the cluster works without it.
    assert!(cluster.groups[1].nodes[0].stop().await.success());
    until_done(&cluster, "topicList").await;
    assert!(!admin(&cluster, "topicList").await.to_string().contains(B));
    send(&cluster, 40..44).await;
    cluster.finish().await;
}
