//! Server settings, lite topics, message lookups and users, as Apache's tools see them.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{ClientConfig, LiteOffset, Message, Producer, SimpleConsumer};
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually, mqadmin};

use super::{TOPIC, body, open_served, send, send_back, ticket};

const NOT_FOUND: i32 = 22;

/// The Java properties that a request returns.
async fn settings(tool: &mut Connection, code: i32) -> BTreeMap<String, String> {
    let text = String::from_utf8_lossy(&tool.ok(Frame::new(code)).await.body).into_owned();
    let pairs = text.lines().map(|line| line.split_once('=').expect("KEY=VALUE"));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_read_and_changed_by_rocketmqs_keys() {
    let cluster = Cluster::of(1).set("remoting.max_message_size", "8MiB").start().await;
    cluster.topic(TOPIC, 1).await;
    let address = cluster.nodes[0].addresses.client;
    let mut tool = open_served(address).await;
    let before = settings(&mut tool, 26).await;
    for (key, value) in [
        ("brokerName", "broker-a"),
        ("broker_name", "broker-a"),
        ("brokerClusterName", "DefaultCluster"),
        ("brokerId", "0"),
        ("brokerIP1", &address.ip().to_string()),
        ("listenPort", &address.port().to_string()),
        ("maxMessageSize", "8388608"),
        ("fileReservedTime", "72"),
        ("flushDiskType", "SYNC_FLUSH"),
        ("autoCreateTopicEnable", "false"),
    ] {
        assert_eq!(before.get(key).map(String::as_str), Some(value), "{key}");
    }

    for (refused, name) in [
        ("brokerPermission=4", "wipeWritePerm"),
        ("brokerName=other", "brokerName"),
        ("sendMessageThreadPoolNums=4", "sendMessageThreadPoolNums"),
        ("fileReservedTime=soon", "fileReservedTime"),
        ("fileReservedTime=0", "forever"),
        ("defaultTopicQueueNums=3\nstorePathRootDir=/x", "storePathRootDir"),
    ] {
        let response = tool.call(Frame::new(25).with_body(refused)).await;
        assert!(response.code != 0 && response.remark.contains(name), "{refused}: {response:?}");
    }
    let update = "autoCreateTopicEnable=true\nfileReservedTime=48\nenablePropertyFilter=true\n";
    tool.ok(Frame::new(25).with_body(update)).await;
    eventually("the settings are in force", ELECTION, async || {
        let now = settings(&mut tool, 26).await;
        let keys =
            ["auto_create_topics", "log.retention_time", "fileReservedTime", "auto_create_queues"];
        let found = keys.map(|key| now[key].clone());
        if found == ["true", "2days", "48", "8"] { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;

    let address = cluster.nameservers[0].address;
    let mut tool = Connection::open(address).await;
    let shown = settings(&mut tool, 319).await;
    assert_eq!(
        [&shown["listenPort"], &shown["listen"]],
        [&address.port().to_string(), &address.to_string()]
    );
    let response = tool.call(Frame::new(318).with_body("clusterTest=true")).await;
    assert!(response.code != 0 && response.remark.contains("clusterTest"), "{response:?}");
    cluster.finish().await;
}

/// The ticket and the body of each record.
fn records(response: &Frame) -> Vec<(u64, String)> {
    const TICKET_AT: usize = 28;
    /// With two IPv4 addresses before it.
    const BODY_AT: usize = 84;
    let length =
        |bytes: &[u8]| u32::from_be_bytes(*bytes.first_chunk().expect("a length")) as usize;
    let mut rest = &response.body[..];
    let mut found = Vec::new();
    while !rest.is_empty() {
        let ticket = u64::from_be_bytes(*rest[TICKET_AT..].first_chunk().expect("a ticket"));
        let body = &rest[BODY_AT + 4..][..length(&rest[BODY_AT..])];
        found.push((ticket, String::from_utf8_lossy(body).into_owned()));
        rest = &rest[length(rest)..];
    }
    found
}

/// The bodies of each page of two, each page asked for with the last row of the one before.
async fn pages(tool: &mut Connection, topic: &str, kind: &str, key: &str) -> Vec<String> {
    let query = Frame::new(12).with("topic", topic).with("key", key).with("indexType", kind);
    let query = query.with("maxNum", 2).with("beginTimestamp", 0).with("endTimestamp", i64::MAX);
    let mut pages = Vec::new();
    let mut last = String::new();
    for _ in 0..10 {
        let response = tool.call(query.clone().with("lastKey", &last)).await;
        if response.code == NOT_FOUND {
            break;
        }
        let found = records(&response);
        let (ticket, _) = found.last().unwrap_or_else(|| panic!("{response:?}"));
        last = format!("0@{topic}@{kind}@{key}@ID@{ticket}");
        pages.push(found.into_iter().map(|(_, body)| body).collect());
    }
    pages
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_found_by_key_and_tag_page_by_page() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 2).await;
    let mut tool = open_served(cluster.nameservers[0].address).await;
    let mut tickets = Vec::new();
    for n in 0..7 {
        let key = if n < 5 { "k" } else { "paid" };
        let tag = if n == 3 { "k" } else { "paid" };
        let properties = format!("UNIQ_KEY\u{1}ID\u{2}KEYS\u{1}{key}\u{2}TAGS\u{1}{tag}");
        let message = send(TOPIC, &n.to_string()).with("e", n % 2).with("i", properties);
        tickets.push(ticket(&tool.ok(message).await));
    }
    assert_eq!(pages(&mut tool, TOPIC, "K", "k").await, ["34", "12", "0"]);
    assert_eq!(pages(&mut tool, TOPIC, "T", "paid").await, ["56", "24", "01"]);
    assert_eq!(pages(&mut tool, TOPIC, "T", "k").await, ["3"]);
    assert_eq!(pages(&mut tool, TOPIC, "T", "absent").await, [""; 0]);

    // An application knows a retry by its first topic.
    tool.ok(send_back(tickets[3]).with("delayLevel", 1).with("maxReconsumeTimes", 16)).await;
    let retries = Frame::new(12).with("topic", "%RETRY%billing").with("key", "k").with("maxNum", 9);
    let retries = retries.with("beginTimestamp", 0).with("endTimestamp", i64::MAX);
    let (retry, _) = eventually("the retry is found", ELECTION, async || {
        let response = tool.call(retries.clone()).await;
        records(&response).pop().ok_or(response.remark)
    })
    .await;
    let viewed = tool.ok(Frame::new(33).with("topic", TOPIC).with("offset", retry)).await;
    assert_eq!(records(&viewed), [(retry, "3".to_owned())]);
    cluster.finish().await;
}

/// These fields of a response.
async fn fields(tool: &mut Connection, request: Frame, pointers: &[&str]) -> Value {
    let response = body(&tool.ok(request).await);
    pointers.iter().map(|pointer| response.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_broker_group_describes_its_own_lite_topics() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let name_server = cluster.nameservers[0].address.to_string();
    let admin = async |line: &str| mqadmin::json(&cluster, &name_server, line).await;
    admin("updateTopic -t chat -w 1 -a +message.type=LITE,+lite.topic.expiration=60").await;
    admin("updateSubGroup -g gateway --attributes +lite.bind.topic=chat").await;
    let mut tool = Connection::open(cluster.groups[0].nodes[0].addresses.client).await;
    let of_topic =
        |name: &str| Frame::new(200_076).with("parentTopic", "chat").with("liteTopic", name);
    eventually("the broker knows the topic", ELECTION, async || {
        let response = tool.call(of_topic("any")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    let mut here = Vec::new();
    let mut there = Vec::new();
    for name in (0..20).map(|n| format!("s{n:02}")) {
        let is_here = body(&tool.ok(of_topic(&name)).await)["shardingToBroker"] == true;
        if is_here { &mut here } else { &mut there }.push(name);
    }
    let [old, long, unsent, unread] = [0, 1, 2, 3].map(|n| here[n].as_str());

    let config = || ClientConfig::new(&name_server).expect("an address");
    let producer = Producer::builder(config()).topic("chat").build().await.expect("a producer");
    let send = async |name: &str| {
        producer.send(Message::new("chat", "x").lite_topic(name)).await.expect("stored");
    };
    let consumer = SimpleConsumer::builder(config(), "gateway").bind_topic("chat");
    let consumer = consumer.await_duration(Duration::ZERO).build().await.expect("a consumer");
    let lite = consumer.lite().expect("it is bound");
    for name in [old, long, unsent, &there[0]] {
        lite.subscribe(name, LiteOffset::Committed).await.expect("subscribed");
    }
    send(old).await;
    let first = eventually("a message", ELECTION, async || {
        let received = consumer.receive(1, Duration::from_secs(60)).await;
        received.unwrap_or_default().pop().ok_or_else(|| "none yet".to_owned())
    });
    consumer.ack(&first.await).await.expect("acknowledged");
    for name in [old, long, long, unread, &there[0]] {
        send(name).await;
    }

    let wanted = ["/currentLmqNum", "/liteSubscriptionCount", "/topicMeta", "/groupMeta"];
    let found = fields(&mut tool, Frame::new(200_074), &wanted).await;
    assert_eq!(found, json!([3, 3, { "chat": 60 }, { "chat": ["gateway"] }]));
    let request = Frame::new(200_075).with("topic", "chat");
    let found = fields(&mut tool, request, &["/ttl", "/groups", "/liteTopicCount"]).await;
    assert_eq!(found, json!([60, ["gateway"], 3]));
    let wanted = ["/topicOffset/maxOffset", "/subscriber/0/group"];
    for (name, expected) in [
        (long, json!([2, "gateway"])),
        (unsent, json!([0, "gateway"])),
        (unread, json!([1, null])),
        (&there[0], json!([0, null])),
    ] {
        assert_eq!(fields(&mut tool, of_topic(name), &wanted).await, expected, "{name}");
    }
    let client = fields(&mut tool, of_topic(old), &["/subscriber/0/clientId"]).await;
    let request = Frame::new(200_077).with("parentTopic", "chat").with("group", "gateway");
    let request = request.with("clientId", client[0].as_str().expect("an id")).with("maxCount", 2);
    let found = fields(&mut tool, request, &["/liteTopicCount", "/liteTopicSet"]).await;
    assert_eq!(found, json!([3, [format!("%LMQ%$chat${old}"), format!("%LMQ%$chat${long}")]]));

    // A lite topic that a group has started to read counts even without a subscriber.
    lite.unsubscribe(old).await.expect("unsubscribed");
    let of_group = || Frame::new(200_078).with("group", "gateway").with("topK", 1);
    let wanted = ["/totalLagCount", "/lagCountTopK/0/liteTopic", "/lagCountTopK/1"];
    assert_eq!(fields(&mut tool, of_group(), &wanted).await, json!([3, long, null]));
    let wanted =
        ["/earliestUnconsumedTimestamp", "/lagTimestampTopK/0/earliestUnconsumedTimestamp"];
    let stored = fields(&mut tool, of_topic(old), &["/topicOffset/lastUpdateTimestamp"; 2]).await;
    assert_eq!(fields(&mut tool, of_group(), &wanted).await, stored);
    let wanted = ["/totalLagCount", "/liteTopicOffsetWrapper/consumerOffset"];
    assert_eq!(fields(&mut tool, of_group().with("liteTopic", old), &wanted).await, json!([1, 1]));
    tool.ok(Frame::new(200_079).with("group", "gateway")).await;
    assert_eq!(tool.call(Frame::new(200_079).with("group", "absent")).await.code, 26);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_field_of_a_user_or_acl_is_dropped() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.user("ann", &["Group:billing"]).await;
    let file = std::fs::read_to_string(secured.file("admin.yml")).expect("the first user");
    let key = file.lines().find_map(|line| line.strip_prefix("secretKey: ")).expect("its key");
    let address = secured.cluster.nodes[0].addresses.client;
    let mut tool = Connection::open(address).await.signing("admin", key);
    let of_ann = |code| Frame::new(code).with("username", "ann").with("subject", "User:ann");
    let acl = |kind: &str| {
        let entry = json!({ "resource": "Topic:RMQ_SYS_TRACE_TOPIC", "actions": ["Pub"], "decision": "Allow" });
        of_ann(3006).with_body(
            json!({ "policies": [{ "policyType": kind, "entries": [entry] }] }).to_string(),
        )
    };
    for refused in [acl("Default"), of_ann(3008).with("policyType", "Default")] {
        let response = tool.call(refused).await;
        assert!(response.code != 0 && response.remark.contains("policyType"), "{response:?}");
    }
    assert_ne!(tool.call(of_ann(3004).with("username", "")).await.code, 0);
    tool.ok(acl("Custom")).await;
    let shown = body(&tool.ok(of_ann(3009)).await).to_string();
    assert!(
        shown.contains("Group:billing") && shown.contains("Topic:RMQ_SYS_TRACE_TOPIC"),
        "{shown}"
    );

    // The Dashboard sends back the blank password that it was shown.
    tool.ok(of_ann(3002).with_body(r#"{"password":"","userType":"Normal"}"#)).await;
    secured.admin("updateTopic -c DefaultCluster -t RMQ_TRACE_TOPIC -w 1").await;
    let mut ann = Connection::open(address).await.signing("ann", &secret_key("ann"));
    eventually("ann may write traces", ELECTION, async || {
        let response = ann.call(send("RMQ_SYS_TRACE_TOPIC", "x")).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    secured.cluster.finish().await;
}
