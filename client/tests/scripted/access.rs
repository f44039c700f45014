//! Signatures and refusals.

use std::time::Duration;

use proto::v2;
use raftmq_client::{
    ClientConfig, Code, Credentials, Error, InitialOffset, Message, Outcome, Producer, PullConsumer,
};

use crate::mocks::{Script, ScriptedBroker, TIMEOUT, eventually};

fn server() -> (ScriptedBroker, ClientConfig) {
    let server = ScriptedBroker::with_streams();
    server.topic("orders", 1, v2::MessageType::Normal);
    let config = ClientConfig::new(&server.address).unwrap();
    (server, config.credentials(Credentials::new("app", "hush")))
}

fn assert_denied(error: &Error) {
    assert!(error.is_access_denied() && error.outcome() == Outcome::Rejected, "{error:?}");
}

#[tokio::test]
async fn every_request_is_signed() {
    let (server, config) = server();
    let config = config.heartbeat_interval(Duration::from_millis(20));
    let producer = Producer::builder(config).topic("orders").build().await.unwrap();
    producer.submit(Message::new("orders", "x")).await.unwrap().await.unwrap();
    for rpc in ["/QueryRoute", "/Telemetry", "/Heartbeat", "Produce/Open", "Registry/Watch"] {
        eventually(rpc, || server.state().signed.iter().any(|(path, _)| path.ends_with(rpc))).await;
    }
    producer.close().await;
    let requests = server.state().signed.clone();
    assert!(requests.iter().all(|(_, signed)| *signed), "{requests:?}");
}

#[tokio::test]
async fn a_refused_session_fails_the_start_at_once() {
    for refusal in [Script::Code(Code::Unauthorized), Script::Lost(tonic::Code::Unauthenticated)] {
        let (server, config) = server();
        server.script("telemetry", [refusal]);
        assert_denied(&Producer::builder(config).topic("orders").build().await.unwrap_err());
        assert_eq!(server.calls("telemetry"), 1);
    }
    let (server, config) = server();
    server.script("telemetry", [Script::Lost(tonic::Code::InvalidArgument)]);
    let error = Producer::builder(config).topic("orders").build().await.unwrap_err();
    assert_eq!(error.outcome(), Outcome::Rejected, "{error}");
}

#[tokio::test]
async fn a_refused_send_is_not_retried_and_a_later_one_succeeds() {
    let (server, config) = server();
    let producer = Producer::builder(config).topic("orders").build().await.unwrap();
    let send = async || producer.submit(Message::new("orders", "x")).await.unwrap().await;
    server.script("open", [Script::Lost(tonic::Code::Unauthenticated)]);
    assert_denied(&send().await.unwrap_err());
    server.script("streamed_send", [Script::Code(Code::Unauthorized)]);
    assert_denied(&send().await.unwrap_err());
    send().await.unwrap();
    assert_eq!((server.calls("open"), server.bodies().len()), (2, 1));
}

#[tokio::test]
async fn a_refused_pull_is_returned_by_poll() {
    let (server, config) = server();
    server.put("orders", "x", None);
    server.script("pull_message", [Script::Code(Code::Unauthorized)]);
    let consumer = PullConsumer::builder(config, "audit").subscribe("orders", "*");
    let consumer = consumer.initial_offset(InitialOffset::First).build().await.unwrap();
    assert_denied(&consumer.poll(TIMEOUT).await.unwrap_err());
    assert_eq!(consumer.poll(TIMEOUT).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_session_token_is_sent_only_if_it_is_set() {
    let (server, config) = server();
    let temporary = Credentials::new("app", "hush").with_session_token("token-17");
    for (config, token) in
        [(config.clone(), None), (config.credentials(temporary), Some("token-17"))]
    {
        Producer::builder(config).topic("orders").build().await.unwrap().close().await;
        let headers = server.state().headers.pop().unwrap();
        let header = |name| headers.get(name).map(|value| value.to_str().unwrap());
        assert_eq!(header("x-mq-session-token"), token);
        assert!(header("authorization").unwrap().contains("Credential=app,"));
    }
}
