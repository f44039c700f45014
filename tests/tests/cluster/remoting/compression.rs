//! Responses, and the broker's memory, when bodies are far larger than they are stored.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use proto::remoting::Frame;
use proto::v2::{self, messaging_service_client::MessagingServiceClient};
use raftmq_client::{ClientConfig, SimpleConsumer};
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::rpc::{DEADLINE, Rpc, duration, resource};
use tests::{Cluster, eventually};

use super::messages::records;
use super::{GROUP, TOPIC, open_served, send};
use crate::delivery::group;

const MIB: usize = 1 << 20;
const RESPONSE_BYTES: usize = 4 * MIB;
/// The sysFlag of each format.
pub(super) const ZLIB: i32 = 0x301;
const ZSTD: i32 = 0x201;
/// Longer than any test, so that a message that stays hidden fails it.
const INVISIBLE: Duration = Duration::from_secs(600);
const TIMEOUT: Duration = Duration::from_secs(120);

/// One attempt only: a message that is charged one without being delivered becomes a dead letter.
async fn connect(cluster: &Cluster, fifo: bool) -> Connection {
    cluster.topic(TOPIC, 1).await;
    group(cluster, GROUP, fifo, 1).await;
    open_served(cluster.nameservers[0].address).await
}

pub(super) fn zlib(plain: &[u8]) -> Bytes {
    let mut packed = Vec::new();
    let level = flate2::Compression::default();
    flate2::read::ZlibEncoder::new(plain, level).read_to_end(&mut packed).expect("packed");
    packed.into()
}

/// A zstd frame with a window of 128 MiB that yields so many MiB of `byte`.
fn zstd(mebibytes: usize, byte: u8) -> Vec<u8> {
    let run = |is_last: bool| [2 | u8::from(is_last), 0, 0x10, byte];
    [&[0x28, 0xB5, 0x2F, 0xFD, 0, 0x88][..], &run(false).repeat(8 * mebibytes - 1), &run(true)]
        .concat()
}

async fn store(client: &mut Connection, number: usize, flag: i32, body: impl Into<Bytes>) {
    let request = send(TOPIC, "").with("i", format!("UNIQ_KEY\u{1}ID{number}")).with("f", flag);
    client.ok(request.with_body(body.into())).await;
}

pub(super) async fn receive_request(rpc: &Rpc) -> v2::ReceiveMessageRequest {
    v2::ReceiveMessageRequest {
        group: Some(resource(GROUP)),
        message_queue: rpc.query_route(TOPIC).await.expect("a route").pop(),
        batch_size: 32,
        invisible_duration: Some(duration(INVISIBLE)),
        ..Default::default()
    }
}

async fn peak_memory(cluster: &Cluster) -> usize {
    let peak = cluster.leader().await.0.peak_memory().expect("it runs");
    usize::try_from(peak).expect("64 bits")
}

async fn assert_growth(cluster: &Cluster, before: usize, max_mib: usize) {
    let growth = (peak_memory(cluster).await - before) / MIB;
    println!("the broker grew by {growth} MiB");
    assert!(growth < max_mib, "the broker grew by {growth} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn bulk_receives_count_decompressed_bytes() {
    const MESSAGES: usize = 256;
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, false).await;
    let plain = vec![b'x'; MIB];
    let packed = zlib(&plain);
    for number in 0..MESSAGES {
        store(&mut client, number, ZLIB, packed.clone()).await;
    }
    let before = peak_memory(&cluster).await;

    let ids = Mutex::new(BTreeSet::new());
    let largest = Mutex::new(0);
    let consume = async |_| {
        let config = ClientConfig::new(&cluster.nameservers[0].address.to_string()).expect("valid");
        let consumer = SimpleConsumer::builder(config, GROUP).subscribe(TOPIC, "*");
        let consumer = consumer.max_batch(MESSAGES).await_duration(Duration::ZERO);
        let consumer = consumer.build().await.expect("it starts");
        while ids.lock().len() < MESSAGES {
            let messages = consumer.receive(MESSAGES, INVISIBLE).await.expect("a response");
            let mut largest = largest.lock();
            *largest = messages.len().max(*largest);
            for message in messages {
                assert!(*message.body() == plain && message.delivery_attempt() == 1, "{message:?}");
                assert!(ids.lock().insert(message.message_id().to_owned()));
            }
        }
    };
    tokio::time::timeout(TIMEOUT, join_all((0..4).map(consume))).await.expect("none stays hidden");
    assert_growth(&cluster, before, 96).await;
    assert!(largest.into_inner() * MIB <= RESPONSE_BYTES);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cut_responses_keep_the_order_across_a_leader_change() {
    let cluster = Cluster::of(3).start().await;
    let mut client = connect(&cluster, true).await;
    for number in 0..8 {
        store(&mut client, number.into(), ZSTD, zstd(1, number)).await;
    }
    let rpc = cluster.nameservers[0].rpc();
    let request = receive_request(&rpc).await;
    let (leader, status) = cluster.leader().await;
    let mut next = 0;
    for call in 0..3 {
        let request =
            v2::ReceiveMessageRequest { attempt_id: Some(call.to_string()), ..request.clone() };
        let receive = async || {
            rpc.receive(request.clone(), Duration::ZERO).await.map_err(|error| error.to_string())
        };
        let messages = eventually("a response", CATCH_UP, &receive).await;
        if call == 0 {
            leader.kill();
            cluster.leader_after(status.term).await;
            let repeated = eventually("the same response", CATCH_UP, &receive).await;
            assert!(repeated.iter().map(|it| &it.body).eq(messages.iter().map(|it| &it.body)));
        }
        assert!(messages.len() * MIB <= RESPONSE_BYTES, "{} messages", messages.len());
        for message in messages {
            let system = message.system_properties.expect("properties");
            assert!(message.body == vec![next; MIB] && system.delivery_attempt == Some(1));
            let receipt_handle = system.receipt_handle.expect("a handle");
            let entry = v2::AckMessageEntry { receipt_handle, ..Default::default() };
            rpc.ack(GROUP, TOPIC, vec![entry]).await.expect("acknowledged");
            next += 1;
        }
    }
    assert_eq!(next, 8);
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unread_response_counts_against_the_limit_and_a_refusal_costs_no_attempt() {
    let cluster = Cluster::of(1).set("limits.receive_bytes", "8MiB").start().await;
    let mut client = connect(&cluster, false).await;
    store(&mut client, 0, ZSTD, zstd(12, b'x')).await;
    let rpc = cluster.leader().await.0.rpc();
    let request = receive_request(&rpc).await;

    let pull = v2::PullMessageRequest {
        group: Some(resource("reader")),
        message_queue: request.message_queue.clone(),
        batch_size: 1,
        ..Default::default()
    };
    let mut reader = MessagingServiceClient::new(rpc.apart("reader").signed_channel());
    let mut unread = reader.pull_message(pull).await.expect("a stream").into_inner();
    unread.message().await.expect("its status");
    let refused = rpc.receive(request.clone(), Duration::ZERO).await.map(|it| it.len());
    let refused = refused.expect_err("the limit is reached");
    assert_eq!(refused.code(), i32::from(v2::Code::TooManyRequests));
    assert!(refused.to_string().contains("limits.receive_bytes"), "{refused}");

    drop(unread);
    let messages = eventually("a message over the limit is delivered", CATCH_UP, async || {
        rpc.receive(request.clone(), Duration::ZERO).await.map_err(|error| error.to_string())
    })
    .await;
    let system = messages[0].system_properties.as_ref().expect("properties");
    assert!(messages[0].body == vec![b'x'; 12 * MIB] && system.delivery_attempt == Some(1));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_returns_whole_bodies_and_a_zstd_window_costs_nothing() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, false).await;
    let two_frames = [zstd(1, b'a'), zstd(1, b'b')].concat();
    let bomb = zstd(1024, b'x');
    let trailing = [&two_frames[..], b"rest"].concat();
    let bodies = [
        (two_frames, [vec![b'a'; MIB], vec![b'b'; MIB]].concat()),
        (zstd(3, b'c'), vec![b'c'; 3 * MIB]),
        (bomb.clone(), bomb),
        (trailing.clone(), trailing),
    ];
    for (number, (stored, _)) in bodies.iter().enumerate() {
        store(&mut client, number, ZSTD, stored.clone()).await;
    }
    let before = peak_memory(&cluster).await;
    let rpc = cluster.nameservers[0].rpc();
    let queue = rpc.query_route(TOPIC).await.expect("a route").remove(0);
    let mut responses = Vec::new();
    for offset in (0..).take(bodies.len()) {
        responses.push(rpc.pull(GROUP, &queue, offset, Duration::ZERO).await.expect("a response"));
    }
    assert_growth(&cluster, before, 96).await;
    for (offset, ((messages, next), (_, body))) in (0..).zip(responses.iter().zip(&bodies)) {
        assert!(messages[0].body == *body, "offset {offset}");
        assert_eq!((messages.len(), *next), (1, offset + 1), "no two fit a response");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_query_counts_decompressed_bytes() {
    let cluster = Cluster::of(1).start().await;
    let mut client = connect(&cluster, false).await;
    let gzip = |plain: &[u8]| {
        let mut packed = Vec::new();
        let level = flate2::Compression::default();
        flate2::read::GzEncoder::new(plain, level).read_to_end(&mut packed).expect("packed");
        packed
    };
    // The trailer declares only the length of the last member.
    let plain = vec![b'x'; MIB];
    let body = Bytes::from([gzip(&plain), gzip(b"end")].concat());
    let message = |number| {
        let system = v2::SystemProperties {
            message_id: format!("ID{number}"),
            keys: vec!["key".into()],
            body_encoding: v2::Encoding::Gzip.into(),
            ..Default::default()
        };
        let topic = Some(resource(TOPIC));
        let system_properties = Some(Box::new(system));
        v2::Message { topic, system_properties, body: body.clone(), ..Default::default() }
    };
    let messages: Vec<_> = (0..512).map(message).collect();
    cluster.nameservers[0].rpc().send(&messages, DEADLINE).await.expect("stored");
    let before = peak_memory(&cluster).await;

    let query = Frame::new(12).with("topic", TOPIC).with("key", "key").with("maxNum", 512);
    let found = client.call(query.with("beginTimestamp", 0).with("endTimestamp", i64::MAX)).await;
    assert_growth(&cluster, before, 128).await;
    let found = records(found.body);
    assert!(!found.is_empty());
    assert!(found.iter().all(|record| record.body == [&plain[..], b"end"].concat()));
    cluster.finish().await;
}
