//! `extendTopics` gives a new broker group the topics that have no known order.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use proto::admin::{AlterSpecRequest, StaticQueues, TopicHost, TopicOptions, TopicSpec};
use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::cluster::{CATCH_UP, ELECTION};
use tests::{Cluster, eventually};

use super::running::Running;
use super::shell::{Shell, assert_has};
use crate::remoting::{commit, open_served, push_heartbeat, send};

async fn until_ok(shell: &Shell<'_>, line: &str) {
    eventually(line, CATCH_UP, async || match shell.run(line).await {
        (0, _) => Ok(()),
        (_, output) => Err(output),
    })
    .await;
}

/// Creates a topic on broker-a, with options that `updateTopic` has no flag for.
async fn create(cluster: &Cluster, name: &str, options: TopicOptions) {
    let host = TopicHost {
        broker_name: "broker-a".into(),
        write_queues: Some(2),
        options: Some(options),
        ..Default::default()
    };
    let topic = TopicSpec { topic: name.into(), hosts: vec![host], ..Default::default() };

    let request = AlterSpecRequest { topic: Some(topic), ..Default::default() };
    let response = cluster.nameservers[0].rpc().admin().alter_spec(request).await;
    assert_eq!(response.expect("a response").into_inner().error, None);
}

/// The topics that have writable queues on a broker group.
async fn writable_on(cluster: &Cluster, broker: &str) -> Vec<String> {
    let request = proto::admin::ListTopicsRequest {};
    let response = cluster.nameservers[0].rpc().admin().list_topics(request).await;
    let mut topics = response.expect("a response").into_inner().topics;

    topics.retain(|topic| {
        topic.placement.iter().any(|host| host.broker_name == broker && host.queues > 0)
    });
    topics.into_iter().map(|topic| topic.config.expect("a name").topic).collect()
}

fn reasons(report: &Value) -> BTreeMap<&str, &str> {
    let left_out = report["left_out"].as_array().expect("a list").iter();
    left_out
        .map(|item| (item["topic"].as_str().unwrap(), item["reason"].as_str().unwrap()))
        .collect()
}

/// One topic for each reason to leave a topic out, and two without any.
async fn create_topics(shell: &Shell<'_>) {
    for line in [
        "updateTopic -t orders -b broker-a -w 3 --trace true",
        "updateTopic -t locked -b broker-a -w 1",
        "updateTopic -t selected -b broker-a -w 1",
        "updateTopic -t marked -b broker-a -w 1 -a +message.type=NORMAL -o true",
        "updateTopic -t fifo -b broker-a -w 1 -a +message.type=FIFO",
        "updateTopic -t lite -b broker-a -w 1 -a +message.type=LITE",
        "updateTopic -t keyed -b broker-a -w 1 --dedupKey keys",
        "updateTopic -t frozen -b broker-a -w 1 -p 4",
        "updateTopic -t read-in-order -b broker-a -w 1",
        "updateSubGroup -g ledger -o true",
        "resetOffsetByTime -g ledger -t read-in-order -s 0 --yes",
        "resetOffsetByTime -g ledger -t fifo -s 0 --yes",
        "updateTopic -t closed -b broker-a,broker-b -w 1",
        "updateTopic -t closed -b broker-b -w 0",
        "updateTopic -t moved -b broker-b -w 1",
        "reassignTopic -t moved -b broker-a --routeRefresh 0 --yes",
    ] {
        until_ok(shell, line).await;
    }

    let options = TopicOptions { order_conf: Some("broker-a:2".into()), ..Default::default() };
    create(shell.0, "conf", options).await;

    let queues = StaticQueues { total: 2, logical_ids: vec![0, 1], ..Default::default() };
    let options = TopicOptions { static_queues: Some(queues), ..Default::default() };
    create(shell.0, "static", options).await;

    // `billing` is created by its use, with a retry and a dead-letter topic.
    let mut client = open_served(shell.0.nodes[0].addresses.client).await;
    let sent = client.ok(send("orders", "one")).await;
    client.ok(crate::remoting::send_back(crate::remoting::ticket(&sent))).await;
    client.ok(commit(1)).await;

    let queues = json!([{ "topic": "locked", "brokerName": "broker-a", "queueId": 0 }]);
    let lock = json!({ "consumerGroup": "orderly", "clientId": "one", "mqSet": queues });
    client.ok(Frame::new(41).with_body(lock.to_string())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extend_topics_leaves_out_and_names_those_with_an_order() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    create_topics(&shell).await;
    let before = shell.ok("exportSpec").await;

    let extend = "extendTopics -b broker-b --exclude sel*";
    let plan = shell.json(&format!("{extend} --dryRun")).await;
    assert_eq!([&plan["pending"], &plan["excluded"]], [&json!(["orders"]), &json!(["selected"])]);
    let expected = [
        ("closed", "closed for sends on broker-b"),
        ("conf", "orderConf"),
        ("fifo", "FIFO"),
        ("frozen", "closed for sends"),
        ("keyed", "it deduplicates"),
        ("lite", "lite topics"),
        ("locked", "lock its queues (orderly)"),
        ("marked", "marked as ordered"),
        ("moved", "reassignTopic"),
        ("read-in-order", "ordered consumer groups read it (ledger)"),
        ("static", "static"),
    ];
    let found = reasons(&plan);
    assert_eq!(found.len(), expected.len(), "{plan}");
    for (topic, reason) in expected {
        assert_has(found[topic], reason);
    }

    assert_has(&shell.ok(&format!("{extend} --dryRun")).await, "queue selector");
    assert_has(&shell.exits(1, extend).await, "confirm with --yes");
    let typo = shell.exits(1, "extendTopics -b broker-b --exclude selcted --yes").await;
    assert_has(&typo, "matches no topic");
    shell.exits(1, "extendTopics -b broker-z --yes").await;
    assert_eq!(shell.ok("exportSpec").await, before);

    assert_eq!(shell.json(&format!("{extend} --yes")).await["extended"], json!(["orders"]));
    assert_eq!(writable_on(&cluster, "broker-b").await, ["RMQ_TRACE_TOPIC", "orders"]);
    assert_has(&shell.ok("topicList").await, "broker-a:3, broker-b:3");

    // With nothing to do, it needs no confirmation.
    let again = shell.json(extend).await;
    assert_eq!([&again["extended"], &again["present"]], [&json!([]), &json!(["orders"])]);

    let fifo = shell.json("extendTopics -b broker-b -t f*,marked --includeFifo --yes").await;
    assert_eq!(fifo["extended"], json!(["fifo"]));
    assert_eq!(Vec::from_iter(reasons(&fifo).into_keys()), ["frozen", "marked"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extend_topics_leaves_out_a_topic_with_a_broadcasting_consumer() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    until_ok(&shell, "updateTopic -t orders -b broker-a -w 2").await;
    let mut consumer = open_served(cluster.nodes[0].addresses.client).await;
    consumer.ok(push_heartbeat("cache", "caches", "BROADCASTING")).await;

    let report = shell.json("extendTopics -b broker-b --yes").await;
    assert_has(reasons(&report)["orders"], "broadcasting consumers would skip messages (caches)");

    shell.ok("updateTopic -t orders -b broker-b -r 2 -w 0").await;
    assert_eq!(writable_on(&cluster, "broker-b").await, [] as [&str; 0]);
    shell.ok("updateTopic -t orders -b broker-b -w 2").await;
    assert_eq!(writable_on(&cluster, "broker-b").await, ["orders"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extend_topics_stays_within_the_cluster_of_its_broker() {
    let cluster = Cluster::of(1).groups(3).lay_out().await;
    cluster.groups[2].nodes[0].process().set_extra(vec!["--cluster=Staging".into()]);
    cluster.heal();
    let shell = Shell(&cluster);
    for line in [
        "updateTopic -t ours -b broker-a -w 1",
        "updateTopic -t theirs -b broker-c -w 1",
        "updateTopic -t twice -b broker-a -w 1",
        "updateTopic -t twice -b broker-c -w 2 -o true",
        "updateTopic -t spanning -b broker-a,broker-c -w 1",
        "extendTopics -b broker-b --dryRun",
    ] {
        until_ok(&shell, line).await;
    }
    let staging = shell.ok("topicList --clusterName Staging").await;

    let report = shell.json("extendTopics -b broker-b --yes").await;
    assert_eq!(report["extended"], json!(["ours", "twice"]), "{report}");
    assert_has(reasons(&report)["spanning"], "broker-c, outside this cluster");
    assert_eq!(shell.ok("topicList --clusterName Staging").await, staging);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extend_topics_finishes_500_topics_after_interruptions() {
    const TOPICS: usize = 500;
    let mut cluster = Cluster::of(1).start().await;
    let shared = &cluster;
    stream::iter(0..TOPICS)
        .for_each_concurrent(8, |number| async move {
            create(shared, &format!("topic-{number:03}"), TopicOptions::default()).await;
        })
        .await;
    let added = cluster.add_group(1).await.nodes[0].clone();
    let shell = Shell(&cluster);
    until_ok(&shell, "extendTopics -b broker-b -t topic-000 --yes").await;

    let address = cluster.nameservers[0].address;
    let running = Running::start(&format!("extendTopics -b broker-b --yes -n {address}"));
    eventually("it has begun", CATCH_UP, async || {
        let count = writable_on(&cluster, "broker-b").await.len();
        if count > 1 { Ok(()) } else { Err(format!("{count} topics")) }
    })
    .await;
    running.interrupt();
    running.close().await;

    added.kill();
    shell.exits(3, "extendTopics -b broker-b --yes").await;
    added.start();
    until_ok(&shell, "extendTopics -b broker-b --yes").await;

    assert_eq!(writable_on(&cluster, "broker-b").await.len(), TOPICS);
    let again = shell.json("extendTopics -b broker-b").await;
    assert_eq!(again["present"].as_array().map(Vec::len), Some(TOPICS));

    let mut client = tests::classic::Connection::open(added.addresses.client).await;
    eventually("broker-b takes sends", ELECTION, async || {
        let response = client.call(send("topic-499", "one").with("n", "broker-b")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    cluster.finish().await;
}
