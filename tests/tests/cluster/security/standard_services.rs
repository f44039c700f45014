//! gRPC health checks and reflection, with access control on.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::string;
use tests::cluster::ELECTION;
use tests::security::Secured;
use tests::{Cluster, eventually};
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::{Code, Streaming};

use super::raw::{Call, channel};

const MESSAGING: &str = "apache.rocketmq.v2.MessagingService";
const SERVING: i32 = 1;
const NOT_SERVING: i32 = 2;

/// A call whose request has one text field.
fn call(path: &str, field: u32, text: &str) -> Call {
    let mut request = Vec::new();
    string::encode(field, &text.to_owned(), &mut request);
    Call { path: path.to_owned(), request: request.into() }
}

fn check(service: &str) -> Call {
    call("/grpc.health.v1.Health/Check", 1, service)
}

async fn next_status(watch: &mut Streaming<Bytes>) -> Option<i32> {
    let response = timeout(ELECTION, watch.message()).await.expect("a change");
    Some(i32::decode(response.expect("no error")?).expect("a status"))
}

#[tokio::test(flavor = "multi_thread")]
async fn health_needs_no_credentials_and_follows_readiness() {
    let cluster = Secured::start(Cluster::of(3), &[]).await.cluster;
    for channel in cluster.access_points().into_iter().map(channel) {
        for service in ["", MESSAGING] {
            eventually("it is serving", ELECTION, async || {
                let response = check(service).make(channel.clone(), None, &[]).await;
                let status = i32::decode(response.expect("a response")).expect("a status");
                if status == SERVING { Ok(()) } else { Err(status.to_string()) }
            })
            .await;
        }
        for (service, code) in [("other", Code::NotFound), (&"x".repeat(300), Code::OutOfRange)] {
            let refused = check(service).make(channel.clone(), None, &[]).await;
            assert_eq!(refused.expect_err("refused").code(), code);
        }
    }

    let node = &cluster.nodes[0];
    let watch = call("/grpc.health.v1.Health/Watch", 1, "");
    let client = Grpc::new(channel(node.addresses.client));
    let mut watches = Vec::new();
    for _ in 0..8 {
        watches.push(watch.open(client.clone(), None, &[]).await.expect("a stream"));
    }
    let ninth = watch.open(client.clone(), None, &[]).await.expect_err("too many");
    assert_eq!(ninth.code(), Code::ResourceExhausted);
    drop(watches);
    let mut watch = eventually("the ended calls are released", ELECTION, async || {
        watch.open(client.clone(), None, &[]).await.map_err(|status| status.to_string())
    })
    .await;

    while next_status(&mut watch).await.expect("it is open") != SERVING {}
    for other in &cluster.nodes[1..] {
        other.kill();
    }
    assert_eq!(next_status(&mut watch).await, Some(NOT_SERVING));
    cluster.heal();
    assert_eq!(next_status(&mut watch).await, Some(SERVING));
    assert!(node.stop().await.success());
    let mut last = SERVING;
    while let Some(status) = next_status(&mut watch).await {
        last = status;
    }
    assert_eq!(last, NOT_SERVING);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_shows_any_user_the_services_of_that_server() {
    const FILE_BY_NAME: u32 = 3;
    const FILE_OF_SYMBOL: u32 = 4;
    const LIST_SERVICES: u32 = 7;
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let user = secured.user("guest", &[]).await;
    let cluster = secured.cluster;
    for address in cluster.access_points() {
        for version in ["v1", "v1alpha"] {
            let path = format!("/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
            let ask = async |field: u32, text: &str| {
                let call = call(&path, field, text);
                let response = eventually("the user is known", ELECTION, async || {
                    call.make(channel(address), Some(&user), &[]).await.map_err(|it| it.to_string())
                });
                String::from_utf8_lossy(&response.await).into_owned()
            };
            let services = ask(LIST_SERVICES, "").await;
            assert!(services.contains(MESSAGING) && services.contains("grpc.health.v1.Health"));
            assert_eq!(services.contains(".Registry"), address == cluster.nameservers[0].address);
            assert!(ask(FILE_OF_SYMBOL, MESSAGING).await.contains("SendMessageRequest"));
            assert!(ask(FILE_BY_NAME, "google/protobuf/duration.proto").await.contains("nanos"));
            let unsigned = call(&path, LIST_SERVICES, "").make(channel(address), None, &[]).await;
            assert_eq!(unsigned.expect_err("refused").code(), Code::Unauthenticated);
        }
    }
    cluster.finish().await;
}
