//! Topics and consumer groups, as Apache's tools create, change and delete them.

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually, mqadmin};

use super::{
    GROUP, TOPIC, body, commit, committed, of_queue, open_served, pull, put_topic, send, send_back,
    ticket, until_served,
};
use crate::delivery::admin;

const INVALID_PARAMETER: i32 = 29;
const LOGICAL_BROKER: &str = "__syslo__global__";

async fn brokers(cluster: &Cluster) -> [Connection; 2] {
    let first = Connection::open(cluster.groups[0].leader().await.0.addresses.client).await;
    [first, Connection::open(cluster.groups[1].leader().await.0.addresses.client).await]
}

async fn refused(tool: &mut Connection, request: Frame, name: &str) {
    let response = tool.call(request).await;
    assert_eq!(response.code, INVALID_PARAMETER, "{name}: {}", response.remark);
    assert!(response.remark.contains(name), "{name}: {}", response.remark);
}

/// Waits until a topic's route has this value at a JSON pointer.
async fn until_routed(tool: &mut Connection, topic: &str, pointer: &str, expected: Value) {
    eventually("the route is current", ELECTION, async || {
        let response = tool.call(Frame::new(105).with("topic", topic)).await;
        let route: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let found = route.pointer(pointer).unwrap_or(&Value::Null);
        if *found == expected { Ok(()) } else { Err(format!("{pointer} of {route}")) }
    })
    .await;
}

fn put_group(settings: &Value) -> Frame {
    Frame::new(200).with_body(settings.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_settings_are_honoured_or_refused_by_name() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    for attribute in [
        "+cleanup.policy=COMPACTION",
        "+queue.type=BatchCQ",
        "+colour=red",
        "+lite.topic.expiration=x",
    ] {
        let name = &attribute[1..attribute.find('=').expect("a value")];
        refused(&mut tool, put_topic("new").with("attributes", attribute), name).await;
    }
    refused(&mut tool, put_topic("new").with("perm", 7), "perm").await;
    refused(&mut tool, put_topic("%RETRY%g").with("writeQueueNums", 4), "retry topic").await;
    let list = |second| {
        let topics = json!([{ "topicName": "new", "order": true, "topicSysFlag": 1 }, second]);
        Frame::new(18).with_body(json!({ "topicConfigList": topics }).to_string())
    };
    let bad = json!({ "topicName": "kept", "attributes": { "+colour": "red" } });
    refused(&mut tool, list(bad), "colour").await;
    assert_eq!(body(&tool.ok(Frame::new(206)).await)["topicList"], json!([TOPIC]));

    tool.ok(list(json!({ "topicName": "kept", "attributes": { "+reserve.time": "5" } }))).await;
    let kv = |code| Frame::new(code).with("namespace", "ORDER_TOPIC_CONFIG").with("key", "new");
    tool.ok(kv(100).with("value", "broker-a:16")).await;
    refused(&mut tool, kv(100).with("namespace", "other").with("value", "v"), "namespace").await;
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    cluster.leader().await;

    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    let all = body(&tool.ok(Frame::new(21)).await)["topicConfigTable"].take();
    assert_eq!((&all["new"]["order"], &all["new"]["writeQueueNums"]), (&json!(true), &json!(16)));
    assert_eq!(all["kept"]["attributes"]["reserve.time"], "5");
    until_routed(&mut tool, "new", "/queueDatas/0/topicSysFlag", json!(1)).await;
    assert_eq!(tool.ok(kv(101)).await.fields["value"], "broker-a:16");
    tool.ok(kv(102)).await;
    assert_eq!(tool.call(kv(101)).await.code, 22);

    // The probe of clusterRT, while topics are not created on use.
    until_routed(&mut tool, "broker-a", "/queueDatas/0/perm", json!(7)).await;
    tool.ok(send("broker-a", "probe")).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_settings_are_honoured_and_reach_a_later_broker_group() {
    let mut cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    for (name, value) in [
        ("retryQueueNums", json!(2)),
        ("retryMaxTimes", json!(-1)),
        ("groupRetryPolicy", json!({ "type": "RANDOM" })),
    ] {
        refused(&mut tool, put_group(&json!({ "groupName": GROUP, name: value })), name).await;
    }
    let unknown = json!({ "groupName": GROUP, "attributes": { "+colour": "red" } });
    refused(&mut tool, put_group(&unknown), "colour").await;
    assert_eq!(body(&tool.ok(Frame::new(201)).await)["subscriptionGroupTable"], json!({}));

    let policy = json!({ "initial": 1000, "max": 9000, "multiplier": 3 });
    let settings = json!({
        "groupName": GROUP,
        "consumeBroadcastEnable": false,
        "retryQueueNums": 0,
        "consumeTimeoutMinute": 7,
        "groupRetryPolicy": { "type": "EXPONENTIAL", "exponentialRetryPolicy": policy },
        "attributes": { "priority.factor": "50" },
    });
    tool.ok(Frame::new(225).with_body(json!({ "groupConfigList": [settings] }).to_string())).await;
    let stored = body(&tool.ok(Frame::new(352).with("group", GROUP)).await);
    for (name, value) in settings.as_object().expect("an object") {
        assert_eq!(stored[name], *value, "{name}");
    }
    let sent = tool.ok(send(TOPIC, "m")).await;
    tool.ok(send_back(ticket(&sent))).await;
    let topics = body(&tool.ok(Frame::new(21)).await)["topicConfigTable"].take();
    assert_eq!(topics.as_object().map(serde_json::Map::len), Some(1), "not retried: {topics}");

    let address = cluster.add_group(1).await.leader().await.0.addresses.client;
    let mut member = Connection::open(address).await;
    eventually("the new broker group takes the topic", ELECTION, async || {
        let response = member.call(put_topic(TOPIC)).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    let subscriptions = json!([{ "topic": TOPIC, "subString": "*", "subVersion": 5 }]);
    let consumer = json!({ "groupName": GROUP, "messageModel": "BROADCASTING", "subscriptionDataSet": subscriptions });
    let heartbeat = json!({ "clientID": "c", "consumerDataSet": [consumer] });
    member.ok(Frame::new(34).with_body(heartbeat.to_string())).await;
    let response = member.call(pull(0).with("sysFlag", 0)).await;
    assert!(
        response.code == 16 && response.remark.contains("consumeBroadcastEnable"),
        "{response:?}"
    );
    admin(&cluster, &format!("updateSubGroup -g {GROUP} -d true")).await;
    assert_eq!(member.call(pull(0).with("sysFlag", 0)).await.code, 19);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_group_loses_its_offsets_only_on_request() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    tool.ok(put_group(&json!({ "groupName": GROUP, "retryMaxTimes": 3 }))).await;
    tool.ok(send(TOPIC, "a")).await;
    tool.ok(send(TOPIC, "b")).await;
    tool.ok(commit(1)).await;
    let delete = |offsets| Frame::new(207).with("groupName", GROUP).with("cleanOffset", offsets);
    let groups = async |tool: &mut Connection| {
        body(&tool.ok(Frame::new(201)).await)["subscriptionGroupTable"].take()
    };
    tool.ok(delete(false)).await;
    assert_eq!(committed(&mut tool).await, "1");
    assert_eq!(groups(&mut tool).await, json!({}));
    tool.ok(commit(2)).await;
    assert_eq!(groups(&mut tool).await[GROUP]["retryMaxTimes"], 16);

    let name_server = cluster.nameservers[0].address.to_string();
    let command = format!("deleteSubGroup -g {GROUP} -r false --yes");
    assert_eq!(mqadmin::json(&cluster, &name_server, &command).await["done"], "deleted");
    assert_eq!(committed(&mut tool).await, "2");
    tool.ok(delete(true)).await;
    assert_eq!(committed(&mut tool).await, "0");
    cluster.finish().await;
}

pub(super) fn delete_topics(names: &[&str]) -> Frame {
    Frame::new(5002).with_body(json!({ "topicList": names }).to_string())
}

pub(super) fn delete_groups(names: &[&str], with_offsets: bool) -> Frame {
    let request = json!({ "groupNameList": names, "cleanOffset": with_offsets });
    Frame::new(5003).with_body(request.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_topics_is_checked_as_a_whole_and_deleted_in_one_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    for topic in ["first", "second", TOPIC] {
        cluster.topic(topic, 1).await;
    }
    let [mut a, mut b] = brokers(&cluster).await;
    until_served(&mut a).await;
    until_served(&mut b).await;
    let topics = async |broker: &mut Connection| {
        let table = body(&broker.ok(Frame::new(21)).await)["topicConfigTable"].take();
        ["first", "second", TOPIC].map(|name| table.get(name).is_some())
    };

    refused(&mut a, delete_topics(&[]), "topicList").await;
    assert_ne!(a.call(delete_topics(&["first", " "])).await.code, 0);
    assert_eq!(topics(&mut a).await, [true; 3]);

    let delete = || delete_topics(&["first", "absent", "second", "first"]);
    a.ok(delete()).await;
    assert_eq!((topics(&mut a).await, topics(&mut b).await), ([false, false, true], [true; 3]));
    b.ok(delete()).await;
    assert_eq!(topics(&mut b).await, [false, false, true]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_of_groups_loses_its_offsets_only_on_request() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut tool = open_served(cluster.nameservers[0].address).await;
    for group in [GROUP, "other", "stays"] {
        tool.ok(put_group(&json!({ "groupName": group }))).await;
    }
    tool.ok(send(TOPIC, "a")).await;
    tool.ok(commit(1)).await;

    refused(&mut tool, delete_groups(&[], true), "groupNameList").await;
    assert_ne!(tool.call(delete_groups(&["stays", ""], true)).await.code, 0);
    tool.ok(delete_groups(&["other", "absent", GROUP], false)).await;
    let listed = body(&tool.ok(Frame::new(201)).await)["subscriptionGroupTable"].take();
    assert_eq!(Vec::from_iter(listed.as_object().expect("a table").keys()), ["stays"]);
    assert_eq!(committed(&mut tool).await, "1");

    tool.ok(delete_groups(&["absent", GROUP], true)).await;
    assert_eq!(committed(&mut tool).await, "0");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_permissions_and_deletions_apply_to_one_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 1).await;
    let [mut a, mut b] = brokers(&cluster).await;
    until_served(&mut a).await;
    until_served(&mut b).await;
    b.ok(put_topic("archive").with("perm", 4)).await;
    b.ok(send(TOPIC, "stays")).await;
    let mut name_server = Connection::open(cluster.nameservers[0].address).await;
    let of_b = |code| Frame::new(code).with("brokerName", "broker-b");
    refused(&mut name_server, of_b(205).with("brokerName", "broker-z"), "broker-z").await;
    for (code, field, perm) in
        [(205, "wipeTopicCount", 4), (327, "addTopicCount", 6), (205, "wipeTopicCount", 4)]
    {
        assert_eq!(name_server.ok(of_b(code)).await.fields[field], "2");
        until_routed(&mut name_server, TOPIC, "/queueDatas/1/perm", json!(perm)).await;
        until_routed(&mut name_server, TOPIC, "/queueDatas/0/perm", json!(6)).await;
        let archive = body(&b.ok(Frame::new(21)).await)["topicConfigTable"]["archive"].take();
        assert_eq!(archive["perm"], 4);
    }

    // The only writable broker group goes first.
    let delete = || Frame::new(215).with("topic", TOPIC);
    a.ok(delete()).await;
    a.ok(delete()).await;
    until_routed(&mut name_server, TOPIC, "/queueDatas/0/brokerName", json!("broker-b")).await;
    b.ok(pull(0)).await;
    b.ok(delete()).await;
    until_routed(&mut name_server, TOPIC, "/queueDatas", Value::Null).await;
    cluster.finish().await;
}

/// With fastjson's unquoted keys. `hosted` has the logical id of each physical queue.
fn put_static(broker: &str, epoch: u32, hosted: &[u32]) -> Frame {
    let item = |(physical, logical)| {
        let item =
            json!({ "bname": broker, "queueId": physical, "logicOffset": 0, "startOffset": 0 });
        format!("{logical}:[{item}]")
    };
    let queues = hosted.iter().enumerate().map(item).collect::<Vec<_>>().join(",");
    let mapping = format!(
        r#"{{"epoch":{epoch},"hostedQueues":{{{queues}}},"scope":"__global__","totalQueues":4}}"#
    );
    let header = Frame::new(513).with("topic", TOPIC).with("perm", 6);
    header.with("writeQueueNums", hosted.len()).with_body(mapping)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_topic_has_one_numbering_across_broker_groups() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("other", 1).await;
    let [mut a, mut b] = brokers(&cluster).await;
    a.ok(put_static("broker-a", 5, &[0, 2])).await;
    b.ok(put_static("broker-b", 5, &[1, 3])).await;
    refused(&mut b, put_static("broker-b", 6, &[1, 2]), "remapping").await;
    refused(&mut b, put_static("broker-b", 4, &[1, 3]), "epoch").await;
    for node in [&mut a, &mut b] {
        let ids = json!({ "1": 0, "3": 1 });
        until_routed(node, TOPIC, "/topicQueueMappingByBroker/broker-b/currIdMap", ids).await;
    }

    assert_eq!(b.ok(send(TOPIC, "third").with("e", 3)).await.fields["queueId"], "3");
    let elsewhere = a.call(send(TOPIC, "lost").with("e", 1)).await;
    assert!(elsewhere.remark.contains("another broker"), "{elsewhere:?}");
    // Any node finds the broker group of a logical queue.
    let logical = |request: Frame| request.with("bname", LOGICAL_BROKER).with("queueId", 3);
    assert_eq!(a.ok(logical(pull(0))).await.fields["nextBeginOffset"], "1");
    a.ok(logical(commit(1))).await;
    assert_eq!(b.ok(logical(of_queue(14))).await.fields["offset"], "1");
    let queues = json!([{ "topic": TOPIC, "brokerName": LOGICAL_BROKER, "queueId": 3 }]);
    let lock = json!({ "consumerGroup": GROUP, "clientId": "c", "mqSet": queues });
    assert_eq!(
        body(&a.ok(Frame::new(41).with_body(lock.to_string())).await)["lockOKMQSet"],
        queues
    );

    // gRPC clients see the physical queues. The NameServer can learn of them after the brokers.
    let rpc = cluster.nameservers[0].rpc();
    let second_of_b = eventually("the NameServer's route is current", ELECTION, async || {
        let queues = rpc.query_route(TOPIC).await.map_err(|error| error.to_string())?;
        let found = queues.iter().find(|queue| {
            queue.id == 1 && queue.broker.as_ref().is_some_and(|broker| broker.name == "broker-b")
        });
        found.cloned().ok_or_else(|| format!("{queues:?}"))
    })
    .await;
    let pulled = rpc.pull("grpc", &second_of_b, 0, std::time::Duration::ZERO).await;
    assert_eq!(pulled.expect("messages").0[0].body, "third");
    cluster.finish().await;
}
