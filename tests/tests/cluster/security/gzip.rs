//! gRPC requests that are compressed with gzip.

use std::convert::Infallible;
use std::io::Read as _;

use bytes::Bytes;
use flate2::{Compression, read::GzEncoder};
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use prost::Message as _;
use proto::{SendMessageRequest, produce, v2};
use tests::process::peak_memory;
use tests::rpc::Rpc;
use tests::security::Secured;
use tests::{Cluster, eventually};
use tokio::time::timeout;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::cost::empty_entries;
use super::raw::{TOPIC, all_calls, channel};
use super::{DEADLINE, UNAUTHORIZED, client, message, until_sent};

const SEND: &str = "/apache.rocketmq.v2.MessagingService/SendMessage";
const OK: i32 = v2::Code::Ok as i32;

fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
    [&[flag][..], &u32::try_from(message.len()).expect("a length").to_be_bytes(), message].concat()
}

fn compressed(plain: &[u8]) -> Vec<u8> {
    let mut gzip = Vec::new();
    GzEncoder::new(plain, Compression::fast()).read_to_end(&mut gzip).expect("gzip");
    framed(1, &gzip)
}

fn send_of(bytes: usize) -> SendMessageRequest {
    let id = format!("{:032X}", rand::random::<u128>());
    SendMessageRequest::of([&v2::Message { body: vec![b'x'; bytes].into(), ..message(TOPIC, &id) }])
}

/// Returns the messages of the response, concatenated, which decodes as their union.
async fn post(
    rpc: &Rpc,
    path: &str,
    data: impl Stream<Item = Vec<u8>> + Send + 'static,
) -> Result<Bytes, Status> {
    let frames = data.map(|data| Ok::<_, Infallible>(Frame::data(Bytes::from(data))));
    let request = hyper::Request::post(path).header("grpc-encoding", "gzip");
    let request = request.header("x-mq-client-id", "gzip").body(Body::new(StreamBody::new(frames)));
    let response = rpc.signed_channel().oneshot(request.expect("a request")).await.expect("sent");
    if let Some(status) = Status::from_header_map(response.headers()) {
        return Err(status);
    }
    let mut body = response.into_body().collect().await?.to_bytes();
    let mut messages = Vec::new();
    while let Some([_, length @ ..]) = body.first_chunk::<5>().copied() {
        messages.extend(&body.split_to(5 + u32::from_be_bytes(length) as usize)[5..]);
    }
    Ok(messages.into())
}

async fn send(rpc: &Rpc, data: Vec<u8>) -> Result<i32, Status> {
    let response = v2::SendMessageResponse::decode(post(rpc, SEND, stream::iter([data])).await?);
    Ok(response.expect("a response").status.expect("a status").code)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_access_point_serves_compressed_calls_and_streams() {
    let secured = Secured::start(Cluster::of(3), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    for address in secured.cluster.access_points() {
        let rpc = client(address, &secured.admin);
        until_sent(&rpc, TOPIC).await;
        // The first is forwarded on the shared stream, the second as a call.
        for bytes in [10, 1 << 20] {
            let data = compressed(&send_of(bytes).encode_to_vec());
            assert_eq!(send(&rpc, data.clone()).await.expect("a response"), OK);
            assert_eq!(send(&Rpc::new(address), data).await.expect("a response"), UNAUTHORIZED);
        }

        let batch = |id| {
            let send = produce::Send { id, messages: send_of(10).messages, ..Default::default() };
            produce::Sends { sends: vec![send] }.encode_to_vec()
        };
        for chunk in [3, 1000] {
            let data =
                [compressed(&batch(1)), framed(0, &batch(2)), compressed(&batch(3))].concat();
            let chunks = stream::iter(Vec::from_iter(data.chunks(chunk).map(Vec::from)));
            let results = post(&rpc, "/raftmq.produce.v1.Produce/Open", chunks).await;
            let results = produce::Results::decode(results.expect("a stream")).expect("results");
            let codes =
                results.results.into_iter().filter_map(|it| Some(it.response?.status?.code));
            assert_eq!(Vec::from_iter(codes), [OK; 3]);
        }

        for rpc in ["/QueryRoute", "/AckMessage", "/ChangeInvisibleDuration", "/ListTopics"] {
            let call = all_calls().into_iter().find(|call| call.path.ends_with(rpc)).expect(rpc);
            let plain = call.make(channel(address), Some(&secured.admin), &[]).await.expect(rpc);
            let client = Grpc::new(channel(address)).send_compressed(CompressionEncoding::Gzip);
            let mut responses = call.open(client, Some(&secured.admin), &[]).await.expect(rpc);
            assert_eq!(responses.message().await.expect(rpc), Some(plain), "{rpc}");
        }
    }
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_apply_to_the_decompressed_request() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let nameserver = &cluster.nameservers[0];
    let rpc = cluster.nameservers[0].rpc();
    let peak = || peak_memory(nameserver.process().pid().expect("it runs")).expect("its status");
    let before = peak();
    let valid = compressed(&send_of(10).encode_to_vec());
    for (data, code, reason) in [
        (compressed(&vec![0; 128 << 20]), Code::OutOfRange, "limit of 16777216"),
        (compressed(&empty_entries(&[1], 4 << 20)), Code::OutOfRange, "entries"),
        (vec![1, 2, 0, 0, 0], Code::OutOfRange, "33554432 bytes"),
        (valid[..20].to_vec(), Code::Internal, "truncated"),
        (framed(1, &valid[5..valid.len() - 1]), Code::Internal, "not valid gzip"),
        (framed(1, &valid[5..].repeat(2)), Code::Internal, "first gzip member"),
    ] {
        let status = send(&rpc, data).await.expect_err(reason);
        assert!(status.code() == code && status.message().contains(reason), "{status}");
    }
    assert!(peak() - before < 100 << 20, "it grew by {} MiB", (peak() - before) >> 20);

    // Complete messages, in calls that do not end.
    let large = compressed(&send_of(15 << 20).encode_to_vec());
    let unfinished = |_| post(&rpc, SEND, stream::iter([large.clone()]).chain(stream::pending()));
    let mut calls = FuturesUnordered::from_iter((0..40).map(unfinished));
    let first = timeout(6 * DEADLINE, calls.next()).await.expect("one is refused");
    assert_eq!(first.expect("a call").expect_err("refused").code(), Code::ResourceExhausted);
    let other = nameserver.rpc();
    eventually("another client is served", DEADLINE, async || {
        match send(&other, valid.clone()).await {
            Ok(OK) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    drop(calls);
    cluster.finish().await;
}
