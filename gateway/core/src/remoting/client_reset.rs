//! Request 220, which makes a push consumer drop what it has prefetched and continue elsewhere.

use proto::{
    BrokerName, ConsumerGroup, QueueId, QueueOffset, Topic,
    remoting::{
        self, Frame,
        json::{MessageQueue, offset_table},
    },
};
use serde_json::json;

const RESET_CONSUMER_CLIENT_OFFSET: i32 = 220;

/// The request in the form that clients of `language` read.
pub fn client_reset(
    language: &str,
    group: &ConsumerGroup,
    broker: &BrokerName,
    topic: &Topic,
    offsets: &[(QueueId, QueueOffset)],
) -> Frame {
    let broker = broker.as_str();
    let topic = remoting::topic_name(topic.as_str());
    let body = if language == "CPP" {
        let entry = |(id, to): &(QueueId, QueueOffset)| json!({ "topic": topic, "brokerName": broker, "queueId": id.0, "offset": to.0 });
        json!({ "offsetTable": offsets.iter().map(entry).collect::<Vec<_>>() }).to_string()
    } else {
        offset_table(offsets.iter().map(|(id, to)| {
            let broker_name = broker.to_owned();
            let topic = topic.to_owned();
            (MessageQueue { broker_name, queue_id: id.0, topic }, to.0.into())
        }))
    };
    Frame::new(RESET_CONSUMER_CLIENT_OFFSET)
        .with("topic", topic)
        .with("group", group.as_str())
        .with("timestamp", 0)
        .with("isForce", true)
        .with_body(body)
}
