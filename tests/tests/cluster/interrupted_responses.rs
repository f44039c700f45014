//! An access point dies in the middle of a response.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::StreamExt;
use proto::v2;
use proto::v2::messaging_service_client::MessagingServiceClient;
use tests::consumer::{BATCH, INVISIBLE};
use tests::rpc::{DEADLINE, resource};
use tests::{Cluster, eventually};
use tonic::Request;
use tonic::transport::Endpoint;

use crate::calls::any_queue;

const COUNT: usize = 24;
/// Large enough that the response cannot be buffered for a client that does not read.
const BODY: usize = 100_000;
const POLL: Duration = Duration::from_secs(5);

/// Messages in the unfinished response are redelivered to another consumer within seconds, although
/// their client is alive and has auto-renewal. Messages that it received earlier stay in flight.
#[tokio::test(flavor = "multi_thread")]
async fn messages_of_an_interrupted_response_are_redelivered() {
    let cluster = Cluster::of(1).nameservers(2).start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(BODY);
    producer.send(1, 1).await;

    let mut client = slow_client(cluster.nameservers[0].address).await;
    let first: Vec<_> = receive(&mut client).await.collect().await;
    assert_eq!(first.iter().filter(|part| is_message(part)).count(), 1);
    producer.send(COUNT, 4).await;
    let mut response = receive(&mut client).await;
    for _ in 0..2 {
        response.next().await.expect("a status, then a message").expect("no error");
    }
    cluster.nameservers[0].kill();
    let start = Instant::now();

    let mut other = cluster.consumer("audit", "orders");
    let mut again = BTreeSet::new();
    eventually("the lost messages are redelivered", Duration::from_secs(30), async || {
        let got = other.receive(BATCH, INVISIBLE, POLL).await.map_err(|e| e.to_string())?;
        again.extend(got.iter().map(|delivery| delivery.id.clone()));
        drop(other.ack(&got).await);
        if again.len() >= COUNT { Ok(()) } else { Err(format!("{} of {COUNT}", again.len())) }
    })
    .await;
    let took = start.elapsed();
    eprintln!("redelivered within {took:?}");
    // Two seconds for the release, plus slack for a busy machine. A renewed delivery lasts 60 s.
    tests::assert_timing!(took < Duration::from_secs(10), "{took:?}");
    let more = other.receive(BATCH, INVISIBLE, POLL).await.expect("a response");
    assert!(more.is_empty() && again.len() == COUNT, "the first message stays in flight");
    cluster.nameservers[0].start();
    cluster.finish().await;
}

type Part = Result<v2::ReceiveMessageResponse, tonic::Status>;

fn is_message(part: &Part) -> bool {
    let content = part.as_ref().expect("no error").content.as_ref();
    matches!(content, Some(v2::receive_message_response::Content::Message(_)))
}

async fn slow_client(
    address: std::net::SocketAddr,
) -> MessagingServiceClient<tonic::transport::Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
    let channel = endpoint.initial_stream_window_size(65_535).connect().await;
    MessagingServiceClient::new(channel.expect("it listens")).max_decoding_message_size(64 << 20)
}

/// A push consumer's receive call.
async fn receive(
    client: &mut MessagingServiceClient<tonic::transport::Channel>,
) -> tonic::Streaming<v2::ReceiveMessageResponse> {
    let mut request = Request::new(v2::ReceiveMessageRequest {
        group: Some(resource("audit")),
        message_queue: Some(any_queue("orders", "broker-a")),
        batch_size: BATCH,
        auto_renew: true,
        long_polling_timeout: Some(tests::rpc::duration(POLL)),
        ..Default::default()
    });
    request.metadata_mut().insert("x-mq-client-id", "renewed".parse().expect("ASCII"));
    request.set_timeout(POLL + DEADLINE);
    client.receive_message(request).await.expect("response headers").into_inner()
}
