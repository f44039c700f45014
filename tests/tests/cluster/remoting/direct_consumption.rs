//! `consumeMessageDirectly` for gRPC consumers.

use std::net::SocketAddr;

use proto::remoting::Frame;
use proto::v2::messaging_service_client::MessagingServiceClient;
use proto::v2::telemetry_command::Command;
use proto::v2::{self, ClientType, Code, Language, TelemetryCommand};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::rpc::{Rpc, resource};
use tests::security::{Secured, credentials, secret_key};
use tests::{Cluster, eventually};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{GROUP, TOPIC, body, open_served, send, until_served};

/// The Telemetry stream of a member of [`GROUP`].
struct Member {
    up: mpsc::Sender<TelemetryCommand>,
    down: Streaming<TelemetryCommand>,
}

impl Member {
    async fn connect(rpc: &Rpc, kind: ClientType, language: Language) -> Self {
        let subscription = v2::Subscription { group: Some(resource(GROUP)), ..Default::default() };
        let settings = v2::Settings {
            client_type: Some(kind.into()),
            pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
            user_agent: Some(v2::Ua { language: language.into(), ..Default::default() }),
            ..Default::default()
        };
        let (up, outgoing) = mpsc::channel(1);
        let command = Some(Command::Settings(settings));
        up.send(TelemetryCommand { status: None, command }).await.unwrap();

        let mut request = tonic::Request::new(ReceiverStream::new(outgoing));
        request.metadata_mut().insert(proto::header::CLIENT_ID, rpc.client_id().parse().unwrap());
        let mut client = MessagingServiceClient::new(rpc.signed_channel());
        let down = client.telemetry(request).await.expect("a stream").into_inner();
        Self { up, down }
    }

    async fn next_command(&mut self) -> v2::VerifyMessageCommand {
        let next = async {
            loop {
                let received = self.down.message().await.unwrap().expect("an open stream");
                if let Some(Command::VerifyMessageCommand(command)) = received.command {
                    return command;
                }
            }
        };
        timeout(ELECTION, next).await.expect("a command arrives")
    }

    async fn respond(&self, nonce: String, code: Code) {
        let status = Some(v2::Status { code: code.into(), message: String::new() });
        let command = Some(Command::VerifyMessageResult(v2::VerifyMessageResult { nonce }));
        self.up.send(TelemetryCommand { status, command }).await.unwrap();
    }

    async fn consume(&mut self, code: Code) -> v2::Message {
        let command = self.next_command().await;
        self.respond(command.nonce, code).await;
        command.message.expect("a message")
    }
}

async fn join(address: SocketAddr, id: &str, kind: ClientType, language: Language) -> Member {
    Member::connect(&Rpc::with_id(address, id), kind, language).await
}

/// The request for the member that the tool finds listed with this ending of its id.
async fn directly(tool: &mut Connection, ending: &str, sent: &Frame) -> Frame {
    let id = eventually("the member is listed", ELECTION, async || {
        let response = tool.call(Frame::new(203).with("consumerGroup", GROUP)).await;
        if response.code != 0 {
            return Err(response.remark);
        }
        let listed = body(&response);
        let members = listed["connectionSet"].as_array().unwrap().iter();
        let mut ids = members.filter_map(|member| member["clientId"].as_str());
        ids.find(|id| id.ends_with(ending)).map(str::to_owned).ok_or(listed.to_string())
    })
    .await;

    let request = Frame::new(309).with("consumerGroup", GROUP).with("clientId", id);
    request.with("msgId", &sent.fields["msgId"])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_on_another_node_runs_its_listener() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let followers = cluster.followers().await;
    let mut tool = open_served(followers[0].addresses.client).await;
    let sent = tool.ok(send(TOPIC, "hello")).await;

    let leader = cluster.leader().await.0.addresses.client;
    let nodes = [leader, followers[1].addresses.client, cluster.nameservers[0].address];
    for (number, address) in nodes.into_iter().enumerate() {
        let id = format!("java-{number}");
        let mut member = join(address, &id, ClientType::PushConsumer, Language::Java).await;
        let request = directly(&mut tool, &id, &sent).await;

        for (code, result) in [(Code::Ok, "CR_SUCCESS"), (Code::FailedToConsumeMessage, "CR_LATER")]
        {
            let (response, message) = tokio::join!(tool.ok(request.clone()), member.consume(code));
            assert_eq!(body(&response)["consumeResult"], result);
            assert_eq!((message.topic, &message.body[..]), (Some(resource(TOPIC)), &b"hello"[..]));

            let digest = message.system_properties.unwrap().body_digest.unwrap();
            assert_eq!(digest.checksum, "5D41402ABC4B2A76B9719D911017C592");
        }
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_runs_no_listener_is_no_success() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let address = cluster.nameservers[0].address;
    let mut tool = open_served(address).await;
    let sent = tool.ok(send(TOPIC, "hello")).await;
    let assert_fails = |response: Frame, reason: &str| {
        assert!(response.code == 1 && response.remark.contains(reason), "{response:?}");
    };

    let _simple = join(address, "simple", ClientType::SimpleConsumer, Language::Java).await;
    let request = directly(&mut tool, "simple", &sent).await;
    assert_fails(tool.call(request).await, "no push consumer");

    let mut go = join(address, "go", ClientType::PushConsumer, Language::Golang).await;
    let request = directly(&mut tool, "go", &sent).await;
    let (response, _) = tokio::join!(tool.call(request.clone()), go.consume(Code::NotImplemented));
    assert_fails(response, "cannot consume a message directly");
    assert_fails(tool.call(request.with("consumerGroup", "other")).await, "not online");

    // Only the client that was asked can respond.
    let mut silent = join(address, "python", ClientType::PushConsumer, Language::Python).await;
    let request = directly(&mut tool, "python", &sent).await;
    let other_responds = async { go.respond(silent.next_command().await.nonce, Code::Ok).await };
    let (response, ()) = tokio::join!(tool.call(request), other_responds);
    assert_fails(response, "has not responded");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_works_with_access_control() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -c DefaultCluster -t {TOPIC} -w 1")).await;
    secured.user("app", &["Topic:orders", "Group:billing"]).await;
    let address = secured.cluster.nameservers[0].address;
    let mut tool = Connection::open(address).await.signing("app", &secret_key("app"));
    until_served(&mut tool).await;
    let sent = tool.ok(send(TOPIC, "hello")).await;

    let rpc = Rpc::with_id(address, "java").signing(Some(credentials("app")));
    let mut member = Member::connect(&rpc, ClientType::PushConsumer, Language::Java).await;
    let request = directly(&mut tool, "java", &sent).await;
    let (response, _) = tokio::join!(tool.ok(request), member.consume(Code::Ok));
    assert_eq!(body(&response)["consumeResult"], "CR_SUCCESS");
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_running_info_of_a_grpc_consumer_says_whether_it_has_a_listener() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let address = cluster.nodes[0].addresses.client;
    let mut tool = open_served(address).await;
    let sent = tool.ok(send(TOPIC, "hello")).await;

    for (id, kind, consume_type) in [
        ("push", ClientType::PushConsumer, "CONSUME_PASSIVELY"),
        ("simple", ClientType::SimpleConsumer, "CONSUME_ACTIVELY"),
    ] {
        let _member = join(address, id, kind, Language::Java).await;
        let request = Frame { code: 307, ..directly(&mut tool, id, &sent).await };

        let info = body(&tool.ok(request.clone()).await);
        assert_eq!(info["properties"]["PROP_CONSUME_TYPE"], consume_type);
        let threads = tool.call(request.with("jstackEnable", true)).await;
        assert!(threads.remark.contains("reports no threads"), "{threads:?}");
    }
    cluster.finish().await;
}
