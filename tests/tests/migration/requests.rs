//! Single requests in the place of clients, and moveTopic with short waits.

use proto::remoting::Frame;

use crate::{
    apache::{call, master, request},
    site::Site,
};

pub(crate) async fn at(broker: &str, request: Frame) -> Result<Frame, String> {
    call(&master(broker).await?, request).await
}

/// `properties` are `NAME=VALUE;`.
pub(crate) fn send(topic: &str, properties: &str) -> Frame {
    let properties = properties.replace('=', "\u{1}").replace(';', "\u{2}");
    request(310, "a=producer c=TBW102 d=4 e=0 f=0 h=0 j=0")
        .with("b", topic)
        .with("g", proto::clock::wall_now().0)
        .with("i", properties)
        .with_body("payload")
}

pub(crate) fn pull(topic: &str) -> Frame {
    let fields = "consumerGroup=reader queueId=0 queueOffset=0 maxMsgNums=1 sysFlag=4 commitOffset=0 \
                  suspendTimeoutMillis=0 subscription=* subVersion=0";
    request(11, fields).with("topic", topic)
}

pub(crate) async fn commit(broker: &str, topic: &str, offset: u64) {
    let commit = request(15, "consumerGroup=billing queueId=0").with("topic", topic);
    at(broker, commit.with("commitOffset", offset)).await.unwrap();
}

/// Runs moveTopic with short waits, and checks its exit code and parts of its output.
pub(crate) async fn expect(site: &Site, arguments: &str, code: i32, parts: &[&str]) -> String {
    let wait = if code == 0 { 120 } else { 3 };
    let output =
        site.move_topic(&format!("{arguments} --routeRefresh 1 --wait {wait}"), code).await;
    assert!(parts.iter().all(|part| output.contains(part)), "{arguments}: {parts:?}: {output}");
    output
}
