//! Recalls of delayed messages.

use gateway_core::status::remoting::Rejection;
use proto::{
    RecallHandle,
    acl::Actions,
    classic::{self, request::Operation},
    remoting::properties,
};

use crate::call::{Call, Outcome, on_topic, success};

pub(crate) async fn recall(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("RecallMessage", [on_topic(&topic, Actions::PUB)])?;
    let handle = call.text("recallHandle").parse::<RecallHandle>();
    let handle = handle.map_err(|_| Rejection::invalid("recall handle is invalid"))?;
    let recall = classic::Recall { topic: topic.to_string(), recall_handle: handle.to_string() };
    call.at(&handle.broker, Operation::Recall(recall)).await?;
    Ok(success()
        .with("msgId", handle.message_id)
        .with(properties::REGION, properties::DEFAULT_REGION))
}
