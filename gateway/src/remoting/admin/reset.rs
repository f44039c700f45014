//! Resets of a consumer group's offsets.

use proto::{
    admin::{ResetOffsetsRequest, reset_offsets_request::To},
    remoting::json::offset_table,
};

use super::{admin, message_queue};
use crate::remoting::call::{Call, Outcome, success};

/// Resets offsets. Running consumers learn of it from their next pull, broadcasting ones from the
/// leader.
pub(in crate::remoting) async fn reset(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("ResetOffset", [])?;
    let number =
        |name| call.optional::<i64>(name).map(|it| it.and_then(|it| u64::try_from(it).ok()));
    let queue_id = number("queueId")?.and_then(|id| id.try_into().ok());
    let to = match (number("offset")?.filter(|_| queue_id.is_some()), number("timestamp")?) {
        (Some(offset), _) => To::Offset(offset),
        (None, Some(time)) => To::TimeMs(time),
        (None, None) => To::End(true),
    };
    let request = ResetOffsetsRequest {
        group: call.required("group")?,
        topic: topic.to_string(),
        broker_name: call.broker_group().await?.to_string(),
        queue_id,
        to: Some(to),
    };
    let queues = admin!(call, admin.reset_offsets, request).queues.into_iter();
    let entries = queues.map(|it| {
        (message_queue(topic.as_str(), it.broker_name, it.queue_id), it.to_offset.into())
    });
    Ok(success().with_body(offset_table(entries)))
}
