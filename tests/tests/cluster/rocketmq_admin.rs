//! RocketMQ's gRPC admin service, as its consoles use it.

use std::time::Duration;

use proto::v2::{
    self, Code, MessageType, admin_client::AdminClient, list_message_request::SearchKey,
};
use tests::cluster::ELECTION;
use tests::consumer::{BATCH, INVISIBLE};
use tests::rpc::{Rpc, resource};
use tests::{Cluster, eventually};
use tonic::transport::Channel;

const TOPIC: &str = "orders";
const GROUP: &str = "audit";
const POLL: Duration = Duration::from_secs(5);

fn code(status: Option<&v2::Status>) -> i32 {
    status.expect("every response has a status").code
}

const OK: i32 = Code::Ok as i32;
const BAD_REQUEST: i32 = Code::BadRequest as i32;

/// An offset reset through this service has the same effect as any other.
#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_the_rocketmq_admin_service() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 2).await;
    assert_eq!(cluster.producer(TOPIC).send(20, 4).await, 20);
    let member = Rpc::with_id(cluster.nameservers[0].address, "member");
    let subscription = v2::Subscription { group: Some(resource(GROUP)), ..Default::default() };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::SimpleConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    };
    let _connected = member.telemetry(settings).await.expect("a settings response");
    for point in cluster.access_points() {
        let mut admin =
            AdminClient::connect(format!("http://{point}")).await.expect("a connection");
        describes_a_topic(&mut admin).await;
        finds_a_message(&mut admin).await;

        let mut consumer = cluster.consumer(GROUP, TOPIC);
        let mut held = Vec::new();
        eventually("all messages are received", ELECTION, async || {
            let got = consumer.receive(BATCH, INVISIBLE, POLL).await;
            held.extend(got.map_err(|e| e.to_string())?);
            if held.len() == 20 { Ok(()) } else { Err(held.len().to_string()) }
        })
        .await;
        consumer.ack(&held[..5]).await.expect("they are acknowledged");
        assert_eq!(accumulation(&mut admin).await, (15, 0, 15));

        let request = v2::ListConsumerConnectionRequest {
            group: Some(resource(GROUP)),
            ..Default::default()
        };
        eventually("the member is listed", ELECTION, async || {
            let response = admin.list_consumer_connection(request.clone()).await;
            let clients = response.map_err(|e| e.to_string())?.into_inner().client_info;
            let found = clients.iter().any(|client| client.client_id == "member");
            if found { Ok(()) } else { Err(format!("{clients:?}")) }
        })
        .await;

        let beginning = Some(prost_types::Timestamp::default());
        let reset = v2::ResetGroupOffsetRequest {
            group: Some(resource(GROUP)),
            topic: Some(resource(TOPIC)),
            reset_timestamp: beginning,
            ..Default::default()
        };
        let response = admin.reset_group_offset(reset.clone()).await.expect("a response");
        assert_eq!(code(response.into_inner().status.as_ref()), OK);
        assert_eq!(accumulation(&mut admin).await, (0, 20, 20));
        let elsewhere =
            v2::ResetGroupOffsetRequest { deployment_name: Some("other".to_owned()), ..reset };
        let refused = admin.reset_group_offset(elsewhere).await.expect("a response").into_inner();
        assert_eq!(code(refused.status.as_ref()), BAD_REQUEST, "another cluster");
    }
    cluster.finish().await;
}

async fn describes_a_topic(admin: &mut AdminClient<Channel>) {
    let request =
        |name| v2::DescribeTopicStatusRequest { topic: Some(resource(name)), ..Default::default() };
    let response =
        admin.describe_topic_status(request(TOPIC)).await.expect("a response").into_inner();
    assert_eq!(code(response.status.as_ref()), OK);
    assert_eq!(response.topic_message_type(), MessageType::Normal);
    assert_eq!(response.tags["message.type"], "NORMAL");
    let absent = admin.describe_topic_status(request("absent")).await.expect("a response");
    assert_eq!(code(absent.into_inner().status.as_ref()), BAD_REQUEST);
}

async fn finds_a_message(admin: &mut AdminClient<Channel>) {
    let request = v2::ListMessageRequest { topic: Some(resource(TOPIC)), ..Default::default() };
    let all = admin.query_message(request.clone()).await.expect("a response").into_inner();
    assert_eq!((code(all.status.as_ref()), all.messages.len()), (OK, 20));
    let id = &all.messages[7].system_properties.as_ref().expect("system properties").message_id;
    let by_id = SearchKey::MessageId(id.clone());
    let request = v2::ListMessageRequest { search_key: Some(by_id), ..request };
    let one = admin.query_message(request.clone()).await.expect("a response").into_inner();
    assert_eq!(one.messages, all.messages[7..8]);
    let paged = v2::ListMessageRequest { page_num: Some(2), ..request };
    let refused = admin.query_message(paged).await.expect("a response").into_inner();
    assert_eq!(code(refused.status.as_ref()), BAD_REQUEST);
}

/// The in-flight, ready and total message counts.
async fn accumulation(admin: &mut AdminClient<Channel>) -> (i64, i64, i64) {
    let request = v2::DescribeGroupAccumulationRequest {
        group: Some(resource(GROUP)),
        topics: vec![resource(TOPIC)],
        ..Default::default()
    };
    let response =
        admin.describe_group_accumulation(request).await.expect("a response").into_inner();
    assert_eq!(code(response.status.as_ref()), OK);
    let total = response.accumulation.expect("the group's total");
    assert_eq!(response.topic_accumulation[TOPIC], total, "the group consumes only this topic");
    (total.inflight_messages, total.ready_messages, total.accumulation)
}
