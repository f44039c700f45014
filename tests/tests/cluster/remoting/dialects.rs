//! Clients that Apache did not write. `make test-clients` compares every request with RocketMQ.

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::{GROUP, TOPIC, body, commit, heartbeat, open_served, pull, send, send_back, ticket};

async fn start() -> Cluster {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster
}

fn from_dotnet(request: Frame) -> Frame {
    Frame { language: "DOTNET".to_owned(), version: 373, ..request }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_id_names_a_message_in_a_send_back_and_a_commit() {
    let cluster = start().await;
    let mut client = open_served(cluster.nodes[0].addresses.client).await;
    let sent = client.ok(send(TOPIC, "failed")).await;
    let other =
        client.call(from_dotnet(send_back(ticket(&sent)).with("originMsgId", "OTHER"))).await;
    assert!(other.remark.contains("never stored here"), "{other:?}");
    client
        .ok(from_dotnet(send_back(ticket(&sent)).with("originMsgId", &sent.fields["msgId"])))
        .await;
    let dead_letters = Frame::new(30).with("topic", format!("%DLQ%{GROUP}")).with("queueId", 0);
    assert_eq!(client.ok(dead_letters).await.fields["offset"], "1");

    let properties = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}shop\u{2}UNIQ_KEY\u{1}HALF";
    let half = client.ok(send(TOPIC, "half").with("f", 4).with("i", properties)).await;
    let end = Frame::new(37).with("commitLogOffset", ticket(&half)).with("commitOrRollback", 8);
    client.ok(from_dotnet(end.with("msgId", &half.fields["msgId"]))).await;
    assert_eq!(client.ok(pull(1)).await.fields["nextBeginOffset"], "2");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_may_have_any_case_and_control_characters_may_be_raw() {
    let cluster = start().await;
    let mut client = open_served(cluster.nodes[0].addresses.client).await;
    let consumers = json!([{ "GroupName": GROUP, "SubscriptionDataSet": [{ "Topic": TOPIC }] }]);
    let registration = json!({ "ClientID": "one", "ConsumerDataSet": consumers });
    client.ok(Frame::new(34).with_body(registration.to_string())).await;
    let members = client.ok(Frame::new(38).with("consumerGroup", GROUP)).await;
    assert_eq!(body(&members)["consumerIdList"], json!(["one"]));

    let header = format!(
        "{{\"Code\":310,\"Opaque\":77,\"ExtFields\":{{\"b\":\"{TOPIC}\",\"e\":\"0\",\"i\":\"TAGS\u{1}raw\u{2}\"}}}}"
    );
    let length = u32::try_from(header.len()).unwrap();
    let lengths = [(length + 5).to_be_bytes(), length.to_be_bytes()].concat();
    client.write(&[&lengths, header.as_bytes(), b"x"].concat()).await;
    let response = loop {
        let frame = client.next().await.expect("an open connection");
        if frame.is_response() {
            break frame;
        }
    };
    assert_eq!((response.opaque, response.code), (77, 0), "{response:?}");
    assert!(!client.ok(pull(0).with("subscription", "raw")).await.body.is_empty());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_has_the_form_of_the_clients_version() {
    let cluster = start().await;
    let mut client = open_served(cluster.nameservers[0].address).await;
    let route = || Frame::new(105).with("topic", TOPIC);
    assert_eq!(body(&client.ok(route()).await)["brokerDatas"][0]["enableActingMaster"], false);
    for request in [route(), Frame::new(106)] {
        let text = String::from_utf8(client.ok(from_dotnet(request)).await.body.into()).unwrap();
        assert!(text.contains(r#""brokerAddrs":{0:""#), "{text}");
    }
    let standard = client.ok(from_dotnet(route().with("acceptStandardJsonOnly", true))).await;
    assert!(body(&standard)["brokerDatas"][0]["brokerAddrs"]["0"].is_string());

    client.ok(Frame::new(105).with("topic", "shop%DefaultCluster_REPLY_TOPIC")).await;
    assert_eq!(client.call(Frame::new(105).with("topic", "shop%Other_REPLY_TOPIC")).await.code, 17);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_and_metrics_show_what_a_consumer_group_has_pulled_and_committed() {
    let cluster = start().await;
    let node = &cluster.nodes[0];
    let mut client = open_served(node.addresses.client).await;
    let about = |code, group| Frame::new(code).with("group", group).with("topic", TOPIC);
    client.ok(heartbeat("one")).await;
    for _ in 0..20 {
        client.ok(send(TOPIC, "x")).await;
    }
    client.ok(pull(0)).await;
    client.ok(commit(5)).await;

    assert_eq!(body(&client.ok(about(343, GROUP)).await)["topicList"], json!([TOPIC]));
    assert_eq!(body(&client.ok(about(343, "unknown")).await)["topicList"], json!([]));
    assert_eq!(body(&client.ok(about(345, GROUP)).await)["subscriptionData"]["subString"], "*");
    assert_eq!(body(&client.ok(about(345, "unknown")).await)["subscriptionData"], Value::Null);
    let spans = body(&client.ok(about(303, GROUP)).await);
    let times = ["minTimeStamp", "consumeTimeStamp", "maxTimeStamp"];
    let times = times.map(|name| spans["consumeTimeSpanSet"][0][name].as_i64().unwrap());
    assert!(times[0] > 0 && times.is_sorted(), "{spans}");

    let page = eventually("a scrape", ELECTION, async || {
        tests::http::get_async(node.addresses.metrics, "/metrics")
            .await
            .map_err(|it| it.to_string())
    })
    .await;
    let sum = |name: &str, label: &str| -> f64 {
        let is_wanted =
            |series: &str| series.starts_with(&format!("{name}{{")) && series.contains(label);
        tests::http::samples(&page).filter(|it| is_wanted(it.0)).map(|it| it.1).sum()
    };
    let lag = ["lag", "inflight", "ready"]
        .map(|it| sum(&format!("rocketmq_consumer_{it}_messages"), GROUP));
    assert_eq!(lag, [15.0, 15.0, 0.0]);
    let sends = r#"request_code="send_message_v2",response_code="success""#;
    assert_eq!(sum("rocketmq_rpc_latency_milliseconds_count", sends), 20.0);
    assert_eq!(sum("rocketmq_rpc_latency_count", "send"), 20.0);
    assert!(page.contains("rocketmq_consumer_lag_latency_milliseconds{"));
    cluster.finish().await;
}
