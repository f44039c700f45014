//! Sends and receives of the `lite` workload, whose message groups are lite topics.

use proto::v2;

use super::outcome::Failure;
use super::rpc::{Rpc, resource};
pub(crate) use crate::history::LITE;
use crate::history::message_group;

/// The prefix of the workload's PRIORITY topic.
pub(crate) const PRIORITY: &str = "priority";
/// The lite topics of each sender.
pub(crate) const PER_SENDER: u32 = 4;
/// More than a run has, and within the default quota.
const SENDERS: u32 = 500;

/// Makes the message group a lite topic, or the queue a priority, if the topic has that type.
pub(super) fn adapt(topic: &str, properties: &mut v2::SystemProperties) {
    if topic.starts_with(LITE) {
        properties.message_type = v2::MessageType::Lite.into();
        properties.lite_topic = properties.message_group.take();
    } else if topic.starts_with(PRIORITY) {
        properties.message_type = v2::MessageType::Priority.into();
        properties.priority = Some(std::mem::take(&mut properties.queue_id));
    }
}

/// Subscribes to every lite topic. A client does so once, so that a subscription that the cluster
/// loses shows as messages that are never delivered.
pub(super) async fn subscribe(rpc: &Rpc, group: &str, topic: &str) -> Result<(), Failure> {
    let names =
        (1..=SENDERS).flat_map(|sender| (0..PER_SENDER).map(move |nth| message_group(sender, nth)));
    let request = v2::SyncLiteSubscriptionRequest {
        action: v2::LiteSubscriptionAction::CompleteAdd.into(),
        topic: Some(resource(topic)),
        group: Some(resource(group)),
        lite_topic_set: names.collect(),
        ..Default::default()
    };
    rpc.sync_lite_subscription(request).await
}
