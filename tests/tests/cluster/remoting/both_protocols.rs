//! The retries, timers and stored messages of one protocol, used over the other.

use std::io::Read as _;
use std::time::Duration;

use proto::clock::wall_now;
use proto::remoting::{Frame, recall};
use proto::v2::{self, MessageType};
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::{Cluster, eventually};

use super::compression::zlib;
use super::messages::{connect, grpc_message, records, send_with};
use super::{GROUP, TOPIC, commit, committed, pull, send_back, ticket, until_served};
use crate::delivery::{admin, entry, push_request};

const RETRIES: &str = "%RETRY%billing";
const POLL: Duration = Duration::from_secs(5);

async fn receive(cluster: &Cluster, group: &str, count: usize) -> Vec<v2::Message> {
    let rpc = cluster.nameservers[0].rpc();
    let mut all = Vec::new();
    eventually("the messages arrive", CATCH_UP, async || {
        all.extend(rpc.receive(push_request(group, TOPIC), POLL).await.expect("a response"));
        if all.len() >= count { Ok(()) } else { Err(format!("{} of {count}", all.len())) }
    })
    .await;
    all
}

fn attempts(messages: &[v2::Message]) -> Vec<i32> {
    messages.iter().filter_map(|it| it.system_properties.as_ref()?.delivery_attempt).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_retries_reach_grpc_consumers_with_their_attempts() {
    let cluster = Cluster::of(3).start().await;
    let mut classic = connect(&cluster, 1).await;
    let sent = classic.ok(send_with("")).await;
    classic.ok(send_with("RETRY_TOPIC=orders").with("b", RETRIES).with("j", 4)).await;
    classic.ok(send_back(ticket(&sent)).with("delayLevel", 1)).await;
    classic.ok(commit(1)).await;

    let retries = receive(&cluster, GROUP, 2).await;
    assert_eq!(attempts(&retries), [5, 2]);
    assert_eq!(attempts(&receive(&cluster, "bystander", 1).await), [1]);
    let rpc = cluster.nameservers[0].rpc();
    rpc.ack(GROUP, TOPIC, retries.iter().map(entry).collect()).await.expect("a response");
    assert_eq!(committed(&mut classic).await, "3");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_retries_reach_classic_consumers_with_their_attempts() {
    check_move_to_retry_topic("PULL").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_reach_a_pulling_member_of_a_group_in_pop_mode() {
    check_move_to_retry_topic("POP").await;
}

async fn check_move_to_retry_topic(mode: &str) {
    let cluster = Cluster::of(3).set("remoting.default_request_mode", mode).start().await;
    let mut classic = connect(&cluster, 1).await;
    let rpc = cluster.nameservers[0].rpc();
    for _ in 0..3 {
        classic.ok(send_with("")).await;
    }
    let fail = async |message| {
        let change = rpc.change_invisible_duration(GROUP, TOPIC, message, Duration::from_secs(1));
        change.await.expect("a response");
    };
    let first = receive(&cluster, GROUP, 3).await;
    rpc.ack(GROUP, TOPIC, first[1..].iter().map(entry).collect()).await.expect("a response");
    fail(entry(&first[0])).await;
    fail(entry(&receive(&cluster, GROUP, 1).await[0])).await;

    // A consumer without a retry topic starts at the failed message.
    assert_eq!(committed(&mut classic).await, "0");
    assert_eq!(records(classic.ok(pull(0)).await.body)[0].reconsume_times, 2);

    let subscriptions = [TOPIC, RETRIES].map(|topic| json!({ "topic": topic, "subString": "*" }));
    let consumers = json!([{ "groupName": GROUP, "subscriptionDataSet": subscriptions }]);
    classic.ok(Frame::new(34).with_body(json!({ "consumerDataSet": consumers }).to_string())).await;
    assert_eq!(committed(&mut classic).await, "3");
    let retries = eventually("the retry is due", CATCH_UP, async || {
        let response = classic.call(pull(0).with("topic", RETRIES)).await;
        if response.code == 0 { Ok(records(response.body)) } else { Err(response.remark) }
    })
    .await;
    let found: Vec<_> =
        retries.iter().map(|it| (it.reconsume_times, &*it.properties["RETRY_TOPIC"])).collect();
    assert_eq!(found, [(2, TOPIC)]);
    cluster.finish().await;
}

async fn pending_timers(cluster: &Cluster) -> Vec<String> {
    let listed = admin(cluster, "timerList -t orders").await;
    let timers = listed["messages"].as_array().expect("timers").iter();
    timers.map(|it| it["message_id"].as_str().expect("an id").to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_handle_works_over_both_protocols() {
    let cluster = Cluster::of(1).start().await;
    let mut classic = connect(&cluster, 1).await;
    let rpc = cluster.nameservers[0].rpc();
    let sent = classic.ok(send_with("TIMER_DELAY_SEC=3600")).await;
    assert_eq!(rpc.recall(TOPIC, &sent.fields["recallHandle"]).await.expect("a recall"), "ID");

    cluster.topic_of(TOPIC, 1, MessageType::Delay).await;
    for form in ["current", "released"] {
        let delivery_timestamp = Some(wall_now().plus(Duration::from_hours(1)).into());
        let system = v2::SystemProperties { delivery_timestamp, ..Default::default() };
        let sent = rpc.send(&[grpc_message(form, "x".into(), system)], DRAIN).await;
        let text = sent.expect("a send").remove(0).recall_handle;
        let handle = recall::decode(&text).expect("the form that the classic client parses");
        let text = if form == "released" { handle.to_string() } else { text };
        classic.ok(Frame::new(370).with("topic", TOPIC).with("recallHandle", text)).await;
    }
    assert_eq!(pending_timers(&cluster).await, [""; 0]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_marker_cancels_its_timer_in_any_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut here = Connection::open(cluster.groups[0].nodes[0].addresses.client).await;
    let mut there = Connection::open(cluster.groups[1].nodes[0].addresses.client).await;
    until_served(&mut here).await;
    until_served(&mut there).await;
    let time = format!("TIMER_DELIVER_MS={}", wall_now().0 + 3_600_000);
    for id in ["a", "b", "kept"] {
        here.ok(send_with(&format!("{time};UNIQ_KEY={id}"))).await;
    }
    here.ok(send_with(&format!("{time};TIMER_DEL_UNIQKEY=a"))).await;
    there.ok(send_with(&format!("{time};TIMER_DEL_UNIQKEY=orders+b"))).await;
    there.ok(send_with(&format!("{time};TIMER_DEL_UNIQKEY=a"))).await;
    assert_eq!(pending_timers(&cluster).await, ["kept"]);
    cluster.finish().await;
}

fn by_key(key: &str) -> Frame {
    let query = Frame::new(12).with("topic", TOPIC).with("key", key).with("maxNum", 32);
    query.with("beginTimestamp", 0).with("endTimestamp", i64::MAX)
}

async fn count_by_key(cluster: &Cluster, key: &str) -> usize {
    let found = admin(cluster, &format!("queryMsgByKey -t orders -k {key}")).await;
    found["messages"].as_array().expect("messages").len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_found_by_each_of_its_keys() {
    let cluster = Cluster::of(3).start().await;
    let mut classic = connect(&cluster, 1).await;
    let keys: Vec<_> = (0..2000).map(|n| format!("k{n}")).collect();
    classic.ok(send_with(&format!("KEYS={}", keys.join(" ")))).await;
    assert_eq!(records(classic.ok(by_key("k1999")).await.body).len(), 1);
    classic.ok(send_with(&format!("KEYS={};TIMER_DELIVER_MS=1", keys.join(" ")))).await;
    let message =
        grpc_message("g", "x".into(), v2::SystemProperties { keys, ..Default::default() });
    cluster.nameservers[0].rpc().send(&[message], DRAIN).await.expect("a send");
    for key in ["k0", "k252", "k253", "k254", "k1999"] {
        assert_eq!(records(classic.ok(by_key(key)).await.body).len(), 3, "{key}");
        assert_eq!(count_by_key(&cluster, key).await, 3, "{key}");
    }
    assert_eq!(records(classic.call(by_key("k2000")).await.body), []);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_finds_every_body_that_is_marked_as_gzip() {
    let cluster = Cluster::of(1).start().await;
    let mut classic = connect(&cluster, 1).await;
    let mut gzip = Vec::new();
    flate2::read::GzEncoder::new(&b"plain"[..], flate2::Compression::fast())
        .read_to_end(&mut gzip)
        .expect("gzip");
    let corrupt = [&gzip[..], &[0xff; 4]].concat();
    for (id, body) in [("a", gzip.into()), ("b", zlib(b"plain")), ("c", corrupt.clone().into())] {
        let keys = vec!["k".into()];
        let body_encoding = v2::Encoding::Gzip.into();
        let system = v2::SystemProperties { keys, body_encoding, ..Default::default() };
        cluster.nameservers[0]
            .rpc()
            .send(&[grpc_message(id, body, system)], DRAIN)
            .await
            .expect("a send");
    }
    assert_eq!(count_by_key(&cluster, "k").await, 3);
    let bodies: Vec<_> =
        records(classic.ok(by_key("k")).await.body).into_iter().map(|it| it.body).collect();
    assert_eq!(bodies, [b"plain", b"plain", &corrupt[..]]);
    cluster.finish().await;
}
