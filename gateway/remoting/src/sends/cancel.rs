//! A send with `TIMER_DEL_UNIQKEY` is not stored: it cancels the timer that it names.

use futures::future::join_all;
use gateway_core::status::remoting::Rejection;
use prost::Message as _;
use proto::{
    BrokerName, MessageId, RecallHandle, Timestamp,
    classic::{self, request::Operation},
    clock::wall_now,
    remoting::{self, Ticket, delay, properties, recall},
};

use super::prepare::{Content, Prepared};
use crate::call::{Call, Outcome, success};

/// The timer that a send cancels.
pub(crate) struct Cancellation {
    message_id: MessageId,
    due: Timestamp,
}

impl Cancellation {
    /// `None` for other sends. The leader refuses those that have the property all the same.
    pub(crate) fn of(prepared: &Prepared) -> Option<Self> {
        let Content::Other { send, cancels: true, .. } = &prepared.content else { return None };
        let [only] = &send.messages[..] else { return None };
        let message = classic::Message::decode(only.clone()).ok()?;
        let topic = &prepared.queue.topic;
        let reserved = message.classic?.properties;
        let due = Timestamp::from(&message.system_properties?.delivery_timestamp?);
        let is_timer = delay::PROPERTIES[1..].iter().any(|name| reserved.contains_key(*name));
        if !is_timer || due <= wall_now() || remoting::retrying_group(topic).is_some() {
            return None;
        }
        let key = reserved.get(properties::TIMER_DEL_UNIQKEY)?;
        let id = key.strip_prefix(&format!("{topic}+")).unwrap_or(key);
        Some(Self { message_id: id.parse().ok()?, due })
    }

    /// Asks every broker group of the topic, because a producer sends to them in turn.
    pub(crate) async fn run(self, call: &Call, prepared: &Prepared) -> Outcome {
        let topic = &prepared.queue.topic;
        let route = call.server.leaders.find_topic(&call.caller, topic).await?;
        let operation = |broker: &BrokerName| {
            let handle = RecallHandle {
                broker: broker.clone(),
                topic: topic.clone(),
                due: self.due,
                number: recall::BY_MESSAGE_ID,
                message_id: self.message_id.clone(),
            };
            let topic = topic.to_string();
            let recall_handle = handle.to_string();
            Operation::Recall(classic::Recall { topic, recall_handle })
        };
        let calls: Vec<_> =
            route.placement.iter().map(|(broker, _)| call.at(broker, operation(broker))).collect();
        join_all(calls).await.into_iter().collect::<Result<Vec<_>, Rejection>>()?;
        let id = Ticket::message_id(call.store_host(&prepared.group), Ticket::Timer(0).to_bits());
        Ok(success().with("queueId", prepared.queue.id).with("queueOffset", 0).with("msgId", id))
    }
}
