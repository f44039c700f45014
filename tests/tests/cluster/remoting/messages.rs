//! Properties, sizes and delays of classic messages.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use prost::Message as _;
use proto::admin;
use proto::classic::{self, operations_client::OperationsClient, request::Operation};
use proto::clock::wall_now;
use proto::remoting::{Frame, properties, send::Envelope};
use proto::v2::{self, MessageType};
use proto::{RecallHandle, Timestamp};
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::operation::{alter, retention};
use tests::rpc::{DEADLINE, resource};
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually};

use super::pop::{ack, change_invisible, pop};
use super::{GROUP, TOPIC, of_queue, open_served, pull, send, send_back, ticket, until_served};
use crate::delivery::admin;

const NOT_SUPPORTED: i32 = 3;
const MESSAGE_ILLEGAL: i32 = 13;
const DAY_MS: u64 = 86_400_000;

/// A record of a response, with IPv4 hosts.
#[derive(Debug, PartialEq)]
pub(crate) struct Record {
    pub(crate) ticket: u64,
    pub(crate) reconsume_times: u32,
    pub(crate) body: Bytes,
    pub(crate) properties: BTreeMap<String, String>,
}

pub(crate) fn records(mut input: Bytes) -> Vec<Record> {
    let mut all = Vec::new();
    while !input.is_empty() {
        let ticket = input.slice(28..).get_u64();
        let reconsume_times = input.slice(72..).get_u32();
        input.advance(84);
        let length = input.get_u32() as usize;
        let body = input.split_to(length);
        let length = input.get_u8().into();
        input.advance(length);
        let length = input.get_u16().into();
        let text = String::from_utf8(input.split_to(length).to_vec()).expect("UTF-8");
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let properties = properties::parse(&text).map(owned).collect();
        all.push(Record { ticket, reconsume_times, body, properties });
    }
    all
}

/// Properties, written as `name=value;name=value`.
fn text(properties: &str) -> String {
    format!("UNIQ_KEY=ID;{properties}").replace('=', "\u{1}").replace(';', "\u{2}")
}

pub(super) fn send_with(properties: &str) -> Frame {
    send(TOPIC, "x").with("i", text(properties))
}

pub(super) fn grpc_message(id: &str, body: Bytes, system: v2::SystemProperties) -> v2::Message {
    let system = v2::SystemProperties { message_id: id.into(), ..system };
    let topic = Some(resource(TOPIC));
    let system_properties = Some(Box::new(system));
    v2::Message { topic, system_properties, body, ..Default::default() }
}

pub(super) async fn connect(cluster: &Cluster, queues: u32) -> Connection {
    cluster.topic(TOPIC, queues).await;
    open_served(cluster.nameservers[0].address).await
}

async fn arrives(connection: &mut Connection, request: Frame) -> Vec<Record> {
    eventually("a message arrives", ELECTION, async || {
        let response = connection.call(request.clone()).await;
        if response.code == 0 { Ok(records(response.body)) } else { Err(response.remark) }
    })
    .await
}

/// The delivery time in a send's recall handle.
fn due(sent: &Frame) -> u64 {
    proto::remoting::recall::decode(&sent.fields["recallHandle"]).expect("a handle").due.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_reads_every_property_that_a_consumer_gets() {
    let cluster = Cluster::of(1).set("remoting.delay_levels", "0s").start().await;
    let mut client = connect(&cluster, 1).await;
    client.ok(send_with("TAGS=t;KEYS=a  b;WAIT=true;DELAY=1;color=red")).await;
    let first = arrives(&mut client, pull(0)).await.remove(0);
    let system = v2::SystemProperties { keys: vec!["a".into(), "b".into()], ..Default::default() };
    let message = grpc_message("GRPC", "x".into(), system);
    cluster.nameservers[0].rpc().send(&[message], DEADLINE).await.expect("stored");
    assert_eq!(first.properties["KEYS"], "a  b");
    client.ok(send_back(first.ticket).with("delayLevel", 1)).await;
    client.ok(send_back(first.ticket)).await;
    let ordered = admin::GroupConfig { fifo: true, max_attempts: 9, ..Default::default() };

    let places = [(TOPIC, 0), (TOPIC, 1), ("%RETRY%billing", 0), ("%DLQ%billing", 0)];
    for (number, (topic, offset)) in places.into_iter().enumerate() {
        let record = arrives(&mut client, pull(offset).with("topic", topic)).await.remove(0);
        assert_eq!(record.properties.contains_key("ORIGIN_MESSAGE_ID"), topic != TOPIC);
        let terms = record.properties.iter().map(|(name, value)| format!("{name} = '{value}'"));
        let all = terms.collect::<Vec<_>>().join(" AND ");
        let pulled = |sql: &str| {
            let pull = pull(0).with("topic", topic).with("expressionType", "SQL92");
            pull.with("subscription", sql)
        };
        let popped = |group: &str| {
            let pop = pop().with("topic", topic).with("consumerGroup", group);
            pop.with("initMode", 0).with("expType", "SQL92").with("exp", &all)
        };
        let plain = format!("plain{number}");
        let fifo = format!("fifo{number}");
        cluster.consumer_group(admin::GroupConfig { group: fifo.clone(), ..ordered.clone() }).await;
        for request in [pulled(&all), popped(&plain), popped(&fifo)] {
            let found = records(client.ok(request).await.body);
            assert_eq!(found.iter().map(|it| it.ticket).collect::<Vec<_>>(), [record.ticket]);
        }
        assert!(client.call(pulled("KEYS = 'c'")).await.body.is_empty());
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delays_have_the_leaders_levels_and_clock() {
    let cluster = Cluster::of(3).set("remoting.delay_levels", "1s 20s 1s 4d").lay_out().await;
    let clocks: Vec<_> = cluster.nodes.iter().map(|node| WallClock::of(node)).collect();
    cluster.heal();
    cluster.topic(TOPIC, 1).await;
    let follower = cluster.followers().await.remove(0);
    let mut client = open_served(follower.addresses.client).await;
    for offset in [-3600, 3600] {
        clocks[usize::try_from(follower.id - 1).expect("a small id")].set_offset(offset);
        for (property, delay) in [
            ("DELAY=2", 20_000),
            ("DELAY=99", 4 * DAY_MS),
            ("TIMER_DELAY_SEC=259200", 3 * DAY_MS),
            ("TIMER_DELAY_MS=600000", 600_000),
        ] {
            let before = wall_now().0;
            let from = due(&client.ok(send_with(property)).await) - delay;
            assert!((before..=wall_now().0 + 1000).contains(&from), "{property}: {from}, {before}");
        }
    }
    let refused = client.call(send_with("TIMER_DELAY_SEC=259201")).await;
    assert!(refused.code == MESSAGE_ILLEGAL && refused.remark.contains("max_delay"), "{refused:?}");

    // The first retry has level 3, and the second level 4.
    let sent = client.ok(send(TOPIC, "x")).await;
    client.ok(send_back(ticket(&sent)).with("delayLevel", 0)).await;
    let retry = arrives(&mut client, pull(0).with("topic", "%RETRY%billing")).await.remove(0);
    assert_eq!(retry.properties["DELAY"], "3");
    client.ok(send_back(retry.ticket).with("delayLevel", 0)).await;
    let timers = admin(&cluster, "timerList -t %RETRY%billing").await;
    let time = |name: &str| timers["messages"][0][name].as_u64().expect("a timer");
    assert_eq!(time("due_ms") - time("sent_ms"), 4 * DAY_MS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_max_delay_that_is_set_limits_timers_but_not_levels() {
    let cluster = Cluster::of(1).set("max_delay", "1d").set("remoting.delay_levels", "2d");
    let cluster = cluster.start().await;
    let mut client = connect(&cluster, 1).await;
    assert_eq!(client.call(send_with("TIMER_DELAY_SEC=86401")).await.code, MESSAGE_ILLEGAL);
    assert!(due(&client.ok(send_with("DELAY=1")).await) > wall_now().0 + DAY_MS);
    cluster.finish().await;
}

/// As an access point repeats it after a failover. Its clock is at the epoch.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_delayed_send_gets_the_first_recall_handle() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, 1).await;
    let address = cluster.nodes[0].addresses.client;
    let envelope = Envelope {
        topic: TOPIC.parse().expect("a topic"),
        sys_flag: 0,
        reconsume_times: 0,
        born: Timestamp(0),
        born_host: address,
        now: Timestamp(0),
        nonce: 0,
    };
    let message = envelope.message(0, &text("DELAY=17"), "x".into()).expect("a message");
    let nonce = vec![7; 16].into();
    let messages = vec![message.encode_to_vec().into()];
    let sends = classic::Sends {
        queue: Some(classic::Queue { topic: TOPIC.into(), id: 0 }),
        sends: vec![classic::Send { nonce, messages, max_reconsume_times: None }],
        ..Default::default()
    };
    let request = classic::Request { operation: Some(Operation::Send(sends)) };
    let mut handles = Vec::new();
    for _ in 0..2 {
        let mut leader =
            OperationsClient::connect(format!("http://{address}")).await.expect("open");
        let response = leader.call(request.clone()).await.expect("a response").into_inner();
        handles.push(response.sends[0].recall_handle.parse::<RecallHandle>().expect("a handle"));
        cluster.nodes[0].restart();
        until_served(&mut client).await;
    }
    assert_eq!(handles[0], handles[1]);
    let handle = proto::remoting::recall::encode(&handles[1]);
    client.ok(Frame::new(370).with("topic", TOPIC).with("recallHandle", handle)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_body_is_replicated_relocated_and_read_by_both_protocols() {
    const MAX: usize = 8 << 20;
    const LETTERS: &str = "%DLQ%billing";
    let cluster = Cluster::of(3).set("remoting.max_message_size", "8388608");
    let cluster =
        cluster.set("log.segment_size", "41MiB").set("log.retention_grace", "0s").start().await;
    let mut client = connect(&cluster, 1).await;
    let body = "x".repeat(MAX);
    let refused = client.call(send(TOPIC, &format!("{body}x"))).await;
    assert_eq!(refused.code, MESSAGE_ILLEGAL);
    assert!(refused.remark.contains("8388608 (remoting.max_message_size)"), "{}", refused.remark);

    let mut zlib = Vec::new();
    let level = flate2::Compression::fast();
    flate2::read::ZlibEncoder::new(body.as_bytes(), level).read_to_end(&mut zlib).expect("packed");
    client.ok(send(TOPIC, "").with("f", 0x301).with_body(zlib)).await;
    let sent = client.ok(send(TOPIC, &body)).await;
    let rpc = cluster.nameservers[0].rpc();
    let queue = rpc.query_route(TOPIC).await.expect("a route").remove(0);
    for offset in 0..2 {
        let (got, _) = rpc.pull("grpc", &queue, offset, Duration::ZERO).await.expect("a message");
        assert!(got[0].body == body, "offset {offset} has {} bytes", got[0].body.len());
    }

    // Only the dead letter keeps the first segment, and a third one begins.
    client.ok(send_back(ticket(&sent))).await;
    for _ in 0..10 {
        client.ok(send(TOPIC, &body)).await;
    }
    assert_eq!(alter(&rpc, retention(TOPIC, 1, 0)).await, None);
    eventually("the message is relocated", CATCH_UP, async || {
        let metric = cluster.leader().await.0.metric("raftmq_log_start_offset").await;
        let start = metric.map_err(|error| error.to_string())?;
        if start > 1e6 { Ok(()) } else { Err(start.to_string()) }
    })
    .await;
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    for request in [pull(0), pop()] {
        assert!(arrives(&mut client, request.with("topic", LETTERS)).await[0].body == body);
    }
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_limited_by_its_size_alone() {
    let batch = |count: usize, bytes: u32| {
        let mut body = Vec::new();
        for _ in 0..count {
            body.put_bytes(0, 16);
            body.put_u32(bytes);
            body.put_bytes(b'x', bytes as usize);
            body.put_u16(0);
        }
        Frame { code: 320, ..send(TOPIC, "").with_body(body) }
    };
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, 1).await;
    assert_eq!(client.ok(batch(5000, 1)).await.fields["msgId"].split(',').count(), 5000);
    assert_eq!(client.call(batch(5, 1 << 20)).await.code, MESSAGE_ILLEGAL);
    assert_eq!(client.ok(of_queue(30)).await.fields["offset"], "5000");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pop_counts_no_attempt_for_messages_that_do_not_fit_its_response() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, 1).await;
    let group = admin::GroupConfig { group: GROUP.into(), max_attempts: 1, ..Default::default() };
    cluster.consumer_group(group).await;
    let plain = vec![b'x'; 1 << 20];
    let mut gzip = Vec::new();
    let level = flate2::Compression::fast();
    flate2::read::GzEncoder::new(&plain[..], level).read_to_end(&mut gzip).expect("packed");
    let message = |number| {
        let body_encoding = v2::Encoding::Gzip.into();
        let system = v2::SystemProperties { body_encoding, ..Default::default() };
        grpc_message(&format!("ID{number}"), gzip.clone().into(), system)
    };
    let messages: Vec<_> = (0..32).map(message).collect();
    cluster.nameservers[0].rpc().send(&messages, DEADLINE).await.expect("stored");

    let mut ids = std::collections::BTreeSet::new();
    while ids.len() < messages.len() {
        for record in records(client.ok(pop().with("pollTime", 5000)).await.body) {
            assert!(record.body == plain);
            assert_eq!(record.reconsume_times, 0);
            assert!(ids.insert(record.properties["UNIQ_KEY"].clone()));
        }
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn send_response_names_its_queue() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, 4).await;
    cluster.topic_of("jobs", 4, MessageType::Priority).await;
    for topic in [TOPIC, "jobs"] {
        for (properties, queue, offset) in [("3", 3, 0), ("9", 3, 1), ("2;__SHARDINGKEY=k", 0, 0)] {
            let request = send_with(&format!("_SYS_MSG_PRIORITY_={properties}")).with("b", topic);
            let sent = client.ok(request).await;
            let reported = [&sent.fields["queueId"], &sent.fields["queueOffset"]];
            assert_eq!(reported, [&queue.to_string(), &offset.to_string()], "{properties}");
            let pulled = client.ok(pull(offset).with("topic", topic).with("queueId", queue)).await;
            assert_eq!(records(pulled.body)[0].ticket, ticket(&sent));
        }
    }
    let mut chosen = std::collections::BTreeSet::new();
    for _ in 0..40 {
        chosen.insert(client.ok(send(TOPIC, "x").with("e", -1)).await.fields["queueId"].clone());
    }
    assert!(chosen.len() > 1, "{chosen:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsupported_features_are_refused_by_name() {
    let cluster = Cluster::of(1).set("auto_create_topics", "true").start().await;
    let mut client = connect(&cluster, 1).await;
    let checkpoint = "1 0 0 0 0 broker-a 0 0";
    for (request, code, name) in [
        (send_with("INNER_MULTI_DISPATCH=%LMQ%a"), NOT_SUPPORTED, "INNER_MULTI_DISPATCH"),
        (send("%LMQ%a", "x").with("c", "TBW102").with("d", 4), NOT_SUPPORTED, "%LMQ%"),
        (send_with("__LITE_TOPIC=a"), NOT_SUPPORTED, "__LITE_TOPIC"),
        (send_with("INNER_NUM=2"), NOT_SUPPORTED, "INNER_NUM"),
        (send_with("TIMER_DEL_UNIQKEY=a"), NOT_SUPPORTED, "TIMER_DEL_UNIQKEY"),
        (send_with("TRAN_MSG=true;PGROUP=g;DELAY=3"), NOT_SUPPORTED, "delay of a transactional"),
        (change_invisible(checkpoint, 1).with("suspend", true), 29, "suspend"),
        (ack(checkpoint).with("liteTopic", "a"), 29, "liteTopic"),
    ] {
        let response = client.call(request).await;
        assert!(response.code == code && response.remark.contains(name), "{name}: {response:?}");
    }
    assert_eq!(client.ok(of_queue(30)).await.fields["offset"], "0");
    client.ok(send_with("INNER_MULTI_DISPATCH=%LMQ%a").with("b", "%RETRY%billing")).await;
    cluster.finish().await;
}
