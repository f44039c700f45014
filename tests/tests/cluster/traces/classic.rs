//! Classic clients: their pulls and retries, their own traces, and Apache's tools.

use proto::remoting::Frame;
use raftmq_client::Message;
use tests::classic::{self, Connection};
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::{INVISIBLE, TOPIC, Timeline, consumer, producer, receive, traced_topic};
use crate::delivery::admin;
use crate::remoting::messages::records;
use crate::remoting::{commit, heartbeat, open_served, pull, send, send_back, ticket};

const RETRIES: &str = "%RETRY%billing";

/// After a second; the second failure makes a dead letter.
fn fail(ticket: u64) -> Frame {
    send_back(ticket).with("delayLevel", 1).with("maxReconsumeTimes", 1)
}

async fn pull_until_found(connection: &mut Connection, topic: &str) -> u64 {
    eventually(topic, CATCH_UP, async || {
        let response = connection.call(pull(0).with("topic", topic)).await;
        if response.code == 0 { Ok(records(response.body)[0].ticket) } else { Err(response.remark) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_at_a_follower_commits_and_retries_are_traced() {
    let cluster = Cluster::of(3).start().await;
    traced_topic(&cluster, "").await;
    let follower = cluster.followers().await.remove(0);
    let mut client = open_served(follower.addresses.client).await;
    client.ok(heartbeat("puller")).await;
    let sent = client.ok(send(TOPIC, "x")).await;

    eventually("the follower serves a pull", CATCH_UP, async || {
        client.ok(pull(0)).await;
        let served = follower.metric("raftmq_delivered_messages_total").await.expect("a counter");
        if served > 0.0 { Ok(()) } else { Err("the leader did".to_owned()) }
    })
    .await;
    client.ok(fail(ticket(&sent))).await;
    client.ok(commit(1)).await;
    let retry = pull_until_found(&mut client, RETRIES).await;
    client.ok(fail(retry)).await;

    let expected = ["PULLED 1", "RETRY 1", "COMMITTED", "PULLED 2", "DEAD_LETTERED 2"];
    let timeline = eventually("the follower passes on its pulls", CATCH_UP, async || {
        let timeline = Timeline::of(&cluster, "-i ID").await;
        let mut steps = timeline.steps("billing");
        steps.dedup();
        if steps == expected { Ok(timeline) } else { Err(format!("{steps:?}")) }
    })
    .await;

    let pulls = timeline.all("PULLED");
    assert!(pulls.iter().all(|pull| pull["client"] == "puller"), "{pulls:?}");
    assert_eq!(pulls.last().expect("a pull")["queue_topic"], RETRIES);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_traces_of_clients_join_the_timeline_of_their_own_topic_alone() {
    let cluster = Cluster::of(1).start().await;
    traced_topic(&cluster, "").await;
    let mut client = open_served(cluster.nameservers[0].address).await;
    client.ok(send(TOPIC, "x").with("i", "UNIQ_KEY\u{1}ID\u{2}KEYS\u{1}shared")).await;
    client.ok(heartbeat("reader")).await;

    let lines = "SubBefore|9|r|billing|q|ID|0|shared;SubAfter|q|ID|12|false|shared|2|21|billing;\
                 SubBefore|9|r|billing|q|FOREIGN|0|shared;Pub;;\
                 SubBefore|9|r|strangers|p|ID|0|shared;SubAfter|p|ID|12|false|shared|2;\
                 Pub|9|r|strangers|their-orders|ID||shared;Pub|9|r|shop|orders|ID||shared;";
    let body = lines.replace('|', "\u{1}").replace(';', "\u{2}");
    let keys = "UNIQ_KEY\u{1}TRACE\u{2}KEYS\u{1}ID FOREIGN shared";
    client.ok(send("RMQ_SYS_TRACE_TOPIC", &body).with("i", keys)).await;

    for selector in ["-i ID", "-k shared"] {
        let timeline = Timeline::of(&cluster, selector).await;
        assert_eq!(timeline.steps("billing"), ["CLIENT_CONSUMING 1", "CLIENT_CONSUMED"]);
        assert_eq!(timeline.all("CLIENT_CONSUMED")[0]["detail"], "EXCEPTION");
        assert_eq!(timeline.steps("shop"), ["CLIENT_SENT"]);
        assert_eq!(timeline.steps("strangers"), [""; 0]);
        assert_eq!(timeline.steps(""), ["SENT"]);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_was_only_looked_at_or_passed_does_not_look_consumed() {
    let cluster = Cluster::of(1).start().await;
    traced_topic(&cluster, "").await;
    let mut client = open_served(cluster.nameservers[0].address).await;
    client.ok(send(TOPIC, "x")).await;

    admin(&cluster, &format!("consumeMessage -t {TOPIC} -g billing")).await;
    client.ok(commit(1)).await;
    client.call(pull(0).with("consumerGroup", "picky").with("subscription", "red")).await;
    client.ok(pull(0).with("consumerGroup", "reader")).await;
    for group in ["picky", "reader"] {
        client.ok(commit(1).with("consumerGroup", group)).await;
    }

    let found = admin(&cluster, &format!("queryMsgById -t {TOPIC} -i ID")).await;
    let tracks = found["messages"][0]["tracks"].as_array().expect("a list");
    let mut states =
        Vec::from_iter(tracks.iter().map(|it| format!("{} {}", it["group"], it["state"])));
    states.sort();
    let expected = r#""billing" "SKIPPED", "picky" "CONSUMED_BUT_FILTERED", "reader" "CONSUMED""#;
    assert_eq!(states.join(", "), expected);
    assert_eq!(Timeline::of(&cluster, "-i ID").await.steps("billing"), ["SKIPPED"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apaches_mqadmin_shows_the_trace_of_grpc_clients() {
    let class_path = classic::install(classic::CURRENT);
    let cluster = Cluster::of(1).groups(2).start().await;
    traced_topic(&cluster, "").await;

    let consumer = consumer(&cluster, "billing", "only", "*").await;
    let sent = producer(&cluster).await.send(Message::new(TOPIC, "x")).await.expect("it is stored");
    consumer.ack(&receive(&consumer, INVISIBLE).await).await.expect("it is acknowledged");
    Timeline::with(&cluster, &format!("-i {}", sent.message_id()), "ACKNOWLEDGED").await;

    let name_server = cluster.nameservers[0].address.to_string();
    let main = "org.apache.rocketmq.tools.command.MQAdminStartup";
    let command = [main, "queryMsgTraceById", "-n", &name_server, "-i", sent.message_id()];
    let output = classic::java(&class_path, &["ROCKETMQ_HOME=."], &[], &command).await;

    let has_row =
        |words: [&str; 3]| output.lines().any(|line| words.iter().all(|word| line.contains(word)));
    assert!(has_row(["Pub", "shop", "success"]), "{output}");
    assert!(has_row(["Sub", "billing", "success"]), "{output}");
    cluster.finish().await;
}
