//! Single requests to a healthy cluster.

use std::time::Duration;

use proto::remoting::{Frame, Serialization};
use proto::v2;
use tests::Cluster;
use tests::classic::Connection;
use tests::rpc::resource;

use super::{TOPIC, committed, heartbeat, of_queue, open_served, pull, send};

fn contains(frame: &Frame, text: &str) -> bool {
    frame.body.windows(text.len()).any(|window| window == text.as_bytes())
}

async fn started() -> (Cluster, Connection) {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let connection = open_served(cluster.nameservers[0].address).await;
    (cluster, connection)
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_frame_closes_its_connection_but_a_bad_request_does_not() {
    let (cluster, mut good) = started().await;
    let huge_header = [0, 0xff, 0, 0, 0, 0xf0, 0, 0];
    for bytes in [&huge_header[..], b"\0\0\0\x06\0\0\0\x02{{", b"\0\0\0\x04\x07\0\0\0"] {
        let mut bad = Connection::open(cluster.nameservers[0].address).await;
        bad.write(bytes).await;
        let closed = tokio::time::timeout(Duration::from_secs(10), bad.next()).await;
        assert_eq!(closed, Ok(None), "{bytes:?}");
    }
    let refused =
        good.call(Frame { serialization: Serialization::Binary, ..Frame::new(904) }).await;
    assert_eq!((refused.code, refused.serialization), (3, Serialization::Binary));
    assert!(refused.remark.contains("904"), "{}", refused.remark);
    for (request, code) in [
        (send("missing", "x"), 17),
        (send(TOPIC, "x").with("e", 1), 29),
        (send(TOPIC, &"x".repeat((4 << 20) + 1)), 13),
        (send(TOPIC, "x").with("m", true), 13),
        (Frame { language: "GO".into(), ..Frame::new(105).with("topic", "TBW102") }, 17),
        (Frame::new(34).with_body("{"), 29),
        (pull(0).with("expressionType", "SQL92").with("subscription", "a >"), 23),
    ] {
        let response = good.call(request).await;
        assert_eq!(response.code, code, "{}", response.remark);
    }
    assert_eq!(good.ok(send(TOPIC, "")).await.fields["queueOffset"], "0");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_sends_keep_their_order_and_equal_ids_are_no_duplicates() {
    const SENDS: i32 = 2000;
    let (cluster, mut connection) = started().await;
    let first = connection.send(send(TOPIC, "same")).await;
    for _ in 1..SENDS {
        connection.send(send(TOPIC, "same")).await;
    }
    for _ in 0..SENDS {
        let response = connection.next().await.expect("a response");
        assert_eq!(response.code, 0, "{}", response.remark);
        assert_eq!(response.fields["queueOffset"], (response.opaque - first).to_string());
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_ends_at_its_byte_limit_but_returns_one_message_at_least() {
    let (cluster, mut connection) = started().await;
    for _ in 0..5 {
        connection.ok(send(TOPIC, &"x".repeat(10_000))).await;
    }
    for (max_bytes, next) in [(1, "2"), (35_000, "4"), (0, "5")] {
        let pulled = connection.ok(pull(1).with("maxMsgBytes", max_bytes)).await;
        assert_eq!(pulled.fields["nextBeginOffset"], next, "{max_bytes} bytes");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_cross_between_the_protocols() {
    let (cluster, mut connection) = started().await;
    let rpc = cluster.nameservers[0].rpc();
    let system = v2::SystemProperties {
        message_id: "GRPC".into(),
        tag: Some("paid".into()),
        keys: vec!["k1".into(), "k2".into()],
        ..Default::default()
    };
    let message = v2::Message {
        topic: Some(resource(TOPIC)),
        user_properties: [("color".to_owned(), "red".to_owned())].into(),
        system_properties: Some(Box::new(system.clone())),
        body: "from gRPC".into(),
    };
    rpc.send(std::slice::from_ref(&message), Duration::from_secs(10)).await.expect("stored");
    let properties = ["TAGS\u{1}paid\u{2}", "KEYS\u{1}k1 k2\u{2}", "color\u{1}red\u{2}"];
    let pulled = connection.ok(pull(0)).await;
    for text in properties.into_iter().chain(["from gRPC", "UNIQ_KEY\u{1}GRPC\u{2}"]) {
        assert!(contains(&pulled, text), "{text:?} in {pulled:?}");
    }

    connection.ok(send(TOPIC, "classic").with("i", properties.concat())).await;
    let queue = rpc.query_route(TOPIC).await.expect("a route").remove(0);
    let got = rpc.pull("grpc", &queue, 1, Duration::ZERO).await.expect("a message").0.remove(0);
    assert_eq!((&got.body[..], got.user_properties), (&b"classic"[..], message.user_properties));
    let got = got.system_properties.expect("system properties");
    assert_eq!((got.tag, got.keys), (system.tag, system.keys));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_never_guesses_its_filter() {
    let (cluster, mut member) = started().await;
    for _ in 0..4 {
        member.ok(send(TOPIC, "x")).await;
    }
    assert_eq!(committed(&mut member).await, "0");
    assert_eq!(member.call(of_queue(14).with("setZeroIfNotFound", false)).await.code, 22);
    let pushed = |offset, version: i32| pull(offset).with("sysFlag", 0).with("subVersion", version);
    assert_eq!(member.call(pushed(0, 5)).await.code, 24);
    member.ok(heartbeat("one")).await;
    assert_eq!(member.call(pushed(0, 6)).await.code, 24);
    member.ok(pushed(0, 6).with("expressionType", "TAG")).await;
    member.ok(pushed(2, 5)).await;
    cluster.finish().await;
}
