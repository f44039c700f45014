//! The clients, rates and counts that monitoring tools read.

use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{ClientConfig, FilterExpression, Message, Producer, SimpleConsumer};
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually, mqadmin};

use super::pop::pop;
use super::{
    GROUP, TOPIC, body, commit, heartbeat, of_queue, open_served, pull, send, until_served,
};

const PAIR: &str = "orders@billing";

fn stats(name: &str, key: &str) -> Frame {
    Frame::new(315).with("statsName", name).with("statsKey", key)
}

/// The first number of this name in a body whose keys are objects.
fn number(response: &Frame, name: &str) -> f64 {
    let text = String::from_utf8_lossy(&response.body);
    let (_, rest) = text.split_once(&format!("\"{name}\":")).unwrap_or_else(|| panic!("{text}"));
    rest.split([',', '}']).next().and_then(|it| it.parse().ok()).expect("a number")
}

async fn runtime(tool: &mut Connection, keys: [&str; 2]) -> [Value; 2] {
    let table = body(&tool.ok(Frame::new(28)).await);
    keys.map(|key| table["table"][key].clone())
}

/// Asserts the messages sent and delivered by hour, by day and in all, as Apache's tools and ours
/// read them.
async fn assert_counts(cluster: &Cluster, tool: &mut Connection, sent: u64, delivered: u64) {
    until_served(tool).await;
    for (name, key, expected) in [
        ("TOPIC_PUT_NUMS", TOPIC, sent),
        ("BROKER_PUT_NUMS", "DefaultCluster", sent),
        ("GROUP_GET_NUMS", PAIR, delivered),
        ("GROUP_GET_SIZE", PAIR, 2 * delivered),
    ] {
        let found = body(&tool.ok(stats(name, key)).await);
        assert_eq!(
            [&found["statsHour"]["sum"], &found["statsDay"]["sum"]],
            [expected; 2],
            "{name}"
        );
    }
    let totals = runtime(tool, ["msgPutTotalTodayNow", "msgGetTotalTodayNow"]).await;
    assert_eq!(totals, [sent.to_string(), delivered.to_string()]);
    let leader = cluster.leader().await.0.addresses.client.to_string();
    let line = &mqadmin::json(cluster, &leader, "statsAll").await["topics"][0];
    let found = [&line["in"]["messages_in_a_day"], &line["out"]["messages_in_a_day"]];
    assert_eq!(found, [sent, delivered], "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn daily_counts_survive_a_transfer_of_leadership_and_the_death_of_the_leader() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let name_server = cluster.nameservers[0].address;
    let mut client = open_served(name_server).await;
    for _ in 0..3 {
        client.ok(send(TOPIC, "xy")).await;
    }
    client.ok(pull(1)).await;
    client.ok(commit(1)).await;
    let (_, status) = cluster.leader().await;
    mqadmin::json(&cluster, &name_server.to_string(), "transferLeader -b broker-a").await;
    let (leader, status) = cluster.leader_after(status.term).await;
    assert_counts(&cluster, &mut client, 3, 2).await;

    // A pull writes nothing, so the next entry has its count.
    let before = leader.status().await.expect("it runs").last;
    client.ok(pull(0)).await;
    assert_counts(&cluster, &mut client, 3, 5).await;
    eventually("the count is recorded", ELECTION, async || match leader.status().await {
        Ok(status) if status.committed > before => Ok(()),
        other => Err(other.map_or_else(|error| error.to_string(), |status| status.to_string())),
    })
    .await;
    leader.kill();
    cluster.leader_after(status.term).await;
    leader.start();
    assert_counts(&cluster, &mut client, 3, 5).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_client_counts_once_and_its_pulls_and_pops_have_a_rate() {
    let cluster = Cluster::of(3).set("remoting.route", "access-point").start().await;
    cluster.topic(TOPIC, 1).await;
    let leader = cluster.leader().await.0;
    let follower = cluster.followers().await.remove(0);
    let mut client = open_served(follower.addresses.client).await;
    let mut second = Connection::open(leader.addresses.client).await;
    let mut producer = Connection::open(cluster.nameservers[0].address).await;
    let groups = json!([{ "groupName": "shop" }, { "groupName": "CLIENT_INNER_PRODUCER" }]);
    let beat = json!({ "clientID": "p", "producerDataSet": groups }).to_string();
    producer.ok(Frame::new(34).with_body(beat)).await;
    client.ok(heartbeat("c")).await;
    second.ok(heartbeat("c")).await;
    eventually("the clients are counted", ELECTION, async || {
        let consumers = leader.metric("rocketmq_consumer_connections").await.ok();
        let found = [consumers, leader.metric("rocketmq_producer_connections").await.ok()];
        if found == [Some(1.0), Some(2.0)] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    assert_eq!(runtime(&mut client, ["consumerClients", "producerClients"]).await, ["1", "1"]);
    assert_eq!(body(&client.ok(Frame::new(328)).await)["data"]["shop"][0]["clientId"], "p");

    for _ in 0..3 {
        client.ok(send(TOPIC, "x")).await;
    }
    client.ok(pull(0)).await;
    client.ok(commit(1)).await;
    let progress = client.ok(of_queue(208)).await;
    assert_eq!(["consumerOffset", "pullOffset"].map(|it| number(&progress, it)), [1.0, 3.0]);
    assert!(number(&progress, "consumeTps") > 0.0);
    let all = client.ok(Frame::new(317).with("isOrder", false)).await;
    assert_eq!(["totalDiff", "totalInflightDiff"].map(|it| number(&all, it)), [2.0, 2.0]);
    assert!(number(&all, "consumeTps") > 0.0);
    let ordered = client.ok(Frame::new(317).with("isOrder", true)).await;
    assert_eq!(number(&ordered, "totalDiff"), 0.0);

    client.ok(pop().with("consumerGroup", "popping").with("initMode", 0)).await;
    let progress = client.ok(Frame::new(208).with("consumerGroup", "popping")).await;
    assert_eq!(["consumerOffset", "pullOffset"].map(|it| number(&progress, it)), [0.0, 3.0]);
    assert!(number(&progress, "consumeTps") > 0.0);
    let refused = client.call(stats("QUEUE_PUT_NUMS", "orders@0")).await;
    assert!(refused.code != 0 && refused.remark.contains("QUEUE_PUT_NUMS"), "{refused:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_see_grpc_clients_and_outlast_another_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 1).await;
    let broker = cluster.groups[0].nodes[0].addresses.client;
    let mut tool = open_served(broker).await;
    let config = || ClientConfig::new(&broker.to_string()).expect("an address");
    let producer = Producer::builder(config()).topic(TOPIC).build().await.expect("it starts");
    let consumer =
        SimpleConsumer::builder(config(), GROUP).subscribe(TOPIC, FilterExpression::all());
    let consumer = consumer.build().await.expect("it starts");
    for _ in 0..2 {
        producer.send(Message::new(TOPIC, "x")).await.expect("it is stored");
    }
    tool.ok(send(TOPIC, "x")).await;
    eventually("the consumer has a rate", ELECTION, async || {
        consumer.receive(9, Duration::from_secs(60)).await.expect("a response");
        let rate = number(&tool.ok(of_queue(208)).await, "consumeTps");
        if rate > 0.0 { Ok(()) } else { Err(rate.to_string()) }
    })
    .await;
    let group = body(&tool.ok(of_queue(203)).await);
    let member = &group["connectionSet"][0];
    assert_eq!([&group["consumeType"], &member["language"]], ["CONSUME_ACTIVELY", "RUST"]);
    assert_eq!(group["subscriptionTable"][TOPIC]["subString"], "*");
    let id = member["clientId"].as_str().expect("an id");
    let running = body(&tool.ok(of_queue(307).with("clientId", id)).await);
    assert_eq!(running["subscriptionSet"][0]["topic"], TOPIC);
    let producers = body(&tool.ok(Frame::new(204).with("producerGroup", TOPIC)).await);
    let all = body(&tool.ok(Frame::new(328)).await);
    assert_eq!(all["data"][TOPIC][0]["clientId"], producers["connectionSet"][0]["clientId"]);

    let other = &cluster.groups[1].nodes[0];
    other.kill();
    let mut second = Connection::open(broker).await;
    let (topic, progress) = tokio::join!(tool.ok(of_queue(202)), second.ok(of_queue(208)));
    assert!(number(&topic, "topicPutTps") > 0.0);
    assert_eq!(number(&topic, "maxOffset"), number(&progress, "brokerOffset"));
    other.start();
    cluster.finish().await;
}
