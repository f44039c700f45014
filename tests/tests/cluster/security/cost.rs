//! Resource limits for gRPC requests and idle connections.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message as _;
use prost::encoding::bytes as field;
use proto::v2::{self, messaging_service_client::MessagingServiceClient};
use tests::process::peak_memory;
use tests::security::Secured;
use tests::{Cluster, eventually};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::raw::{Call, TOPIC, all_calls};
use super::{DEADLINE, UNAUTHORIZED, client, message, until_sent};

/// Well below the 10 s after which an idle connection is closed anyway.
const PROMPTLY: Duration = Duration::from_secs(5);

/// A message that holds, under the fields of `path`, this many bytes of empty entries.
pub(super) fn empty_entries(path: &[u32], bytes: usize) -> Vec<u8> {
    let mut out = Vec::new();
    match path {
        [number] => {
            field::encode(*number, &Vec::new(), &mut out);
            return out.repeat(bytes / 2);
        }
        [number, inner @ ..] => field::encode(*number, &empty_entries(inner, bytes), &mut out),
        [] => {}
    }
    out
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_takes_much_more_memory_than_its_size() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    let user = secured.user("user", &["Topic:orders"]).await;
    let nameserver = &secured.cluster.nameservers[0];
    until_sent(&client(nameserver.address, &user), TOPIC).await;
    let endpoint = Endpoint::from_shared(format!("http://{}", nameserver.address));
    let channel = endpoint.expect("an address").connect_lazy();
    let peak = || peak_memory(nameserver.process().pid().expect("it runs")).expect("its status");
    let before = peak();

    let call = |name: &str, request: Vec<u8>| {
        let call = all_calls().into_iter().find(|call| call.path.ends_with(name));
        Call { request: request.into(), ..call.expect("an RPC") }
    };
    for (call, limit) in [
        (call("/AckMessage", empty_entries(&[3], 16 << 20)), "bytes"),
        (call("/AckMessage", empty_entries(&[3], 4 << 20)), "entries"),
        (call("/SendMessage", empty_entries(&[1], 15 << 20)), "entries"),
        (call("/SendMessage", empty_entries(&[1, 3, 2], 15 << 20)), "entries"),
        (call("/ReceiveMessage", empty_entries(&[2, 4, 3, 2], 200 << 10)), "entries"),
        (call("/SyncLiteSubscription", empty_entries(&[4], 1 << 20)), "entries"),
        (call("/Heartbeat", empty_entries(&[1], 1 << 20)), "bytes"),
    ] {
        let unsigned = call.make(channel.clone(), None, &[]).await.expect("a response");
        let status = v2::HeartbeatResponse::decode(unsigned).expect("a status").status;
        assert_eq!(status.map(|status| status.code), Some(UNAUTHORIZED), "{}", call.path);
        let signed = call.make(channel.clone(), Some(&user), &[]).await.expect_err("too large");
        assert!(signed.code() == Code::OutOfRange && signed.message().contains(limit), "{signed}");
    }
    // An unknown caller gets an authentication error, not a decoding error.
    for call in all_calls() {
        let corrupt = Call { request: vec![0xff; 64].into(), ..call };
        if let Err(status) = corrupt.make(channel.clone(), None, &[]).await {
            assert_eq!(status.code(), Code::Unauthenticated, "{}: {status}", corrupt.path);
        }
    }
    assert!(peak() - before < 64 << 20, "it grew by {} MiB", (peak() - before) >> 20);
    until_sent(&client(nameserver.address, &user), TOPIC).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_requests_of_one_user_leave_room_for_others() {
    const CALLS: usize = 40;
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    let guest = secured.user("guest", &[]).await;
    let owner = secured.user("owner", &["Topic:orders"]).await;
    let address = secured.cluster.nameservers[0].address;
    until_sent(&client(address, &owner), TOPIC).await;

    let send = |bytes: usize| {
        let message = v2::Message { body: vec![1; bytes].into(), ..message(TOPIC, "0A") };
        proto::SendMessageRequest::of([&message])
    };
    let request = send(15 << 20).encode_to_vec();
    let length = u32::try_from(request.len()).expect("a length").to_be_bytes();
    let unfinished = Bytes::from([&[0][..], &length, &request[..request.len() - 1]].concat());
    let channel = client(address, &guest).signed_channel();
    let mut calls = FuturesUnordered::from_iter((0..CALLS).map(|_| {
        let data = stream::iter([Ok::<_, Infallible>(Frame::data(unfinished.clone()))]);
        let body = Body::new(StreamBody::new(data.chain(stream::pending())));
        let request = hyper::Request::post("/apache.rocketmq.v2.MessagingService/SendMessage");
        channel.clone().oneshot(request.body(body).expect("a request"))
    }));
    let first = timeout(6 * DEADLINE, calls.next()).await.expect("one is refused");
    let status = Status::from_header_map(first.expect("a call").expect("a response").headers());
    assert_eq!(status.map(|status| status.code()), Some(Code::ResourceExhausted));

    let mut owner = MessagingServiceClient::new(client(address, &owner).signed_channel());
    let mut request = tonic::Request::new(send(4 << 20));
    request.metadata_mut().insert("x-mq-client-id", "owner".parse().expect("ASCII"));
    let sent = owner.send_message(request).await.expect("a response").into_inner();
    assert_eq!(sent.status.map(|status| status.code()), Some(v2::Code::Ok));
    drop(calls);
    secured.cluster.finish().await;
}

/// Connections that send nothing, or too little to be a request.
async fn idle(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for start in [&b""[..], b"P", b"\0", b"\x16"].into_iter().cycle().take(count) {
        let mut connection = TcpStream::connect(address).await.expect("it listens");
        connection.write_all(start).await.expect("it is open");
        connections.push(connection);
    }
    connections
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_lock_out_new_clients() {
    gateway_core::listener::raise_open_file_limit();
    let cluster = Cluster::of(1).set("limits.connections", "50").start().await;
    cluster.topic(TOPIC, 1).await;
    let node = &cluster.nodes[0];
    let nameserver = &cluster.nameservers[0];
    let mut held = Vec::new();
    for (address, count) in [(nameserver.address, 1400), (node.addresses.client, 200)] {
        held.push(idle(address, count).await);
        let route = timeout(PROMPTLY, tests::rpc::Rpc::new(address).query_route(TOPIC)).await;
        route.expect("a new client is served").expect("a route");
    }
    held.push(idle(node.addresses.metrics, 100).await);
    assert!(timeout(PROMPTLY, node.is_ready()).await.expect("a probe is served"));

    node.says(0, "limits.connections").await;
    eventually("evictions are counted", DEADLINE, async || {
        let evicted = node.metric("raftmq_connections_refused_total").await;
        if matches!(evicted, Ok(100.0..)) { Ok(()) } else { Err(format!("{evicted:?}")) }
    })
    .await;
    drop(held);
    cluster.finish().await;
}
