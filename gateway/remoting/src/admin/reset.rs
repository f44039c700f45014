//! Resets of a consumer group's offsets.

use gateway_core::status::remoting::Rejection;
use proto::{
    admin::{ResetOffsets, error::Cause, operation::Kind, reset_offsets::To},
    remoting::json::offset_table,
};

use super::{message_queue, request};
use crate::call::{Call, Outcome, success};

/// Resets offsets on the server. `isForce` has no effect then, as in RocketMQ.
pub(crate) async fn reset(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("ResetOffset", [])?;
    let queue_id = call.optional::<i32>("queueId")?.and_then(|id| u32::try_from(id).ok());
    let to = if queue_id.is_some()
        && call.optional::<i64>("offset")?.is_some_and(|offset| offset != -1)
    {
        To::Offset(call.required("offset")?)
    } else {
        let time = u64::try_from(call.required::<i64>("timestamp")?).ok();
        if let Some(meant) = time.and_then(mistaken_time) {
            return Err(Rejection::invalid(format!(
                "the timestamp looks like {meant}, but must be milliseconds since 1970; nothing was reset"
            )));
        }
        time.map_or(To::End(true), To::TimeMs)
    };
    let reset = ResetOffsets {
        group: call.required("group")?,
        topic: topic.to_string(),
        broker_name: call.broker_group().await?.to_string(),
        queue_id,
        to: Some(to),
    };

    let request = request(call, Kind::ResetOffsets(reset).into()).await?;
    let response = call.server.admin.apply_operation(request).await?.into_inner();
    if let Some(error) = response.error {
        if error.cause() == Cause::GroupNotFound {
            return Err(Rejection::group_not_found(error.message));
        }
        if error.cause() == Cause::TopicNotFound {
            call.server.leaders.find_topic(&call.caller, &topic).await?;
        }
        return Err(error.into());
    }

    let entries = response.outcomes.into_iter().flat_map(|outcome| outcome.queues).map(|queue| {
        (message_queue(topic.as_str(), queue.broker_name, queue.queue_id), queue.to_offset.into())
    });
    Ok(success().with_body(offset_table(entries)))
}

/// What a number that is no plausible time in milliseconds probably is. Read as one, it would skip
/// or replay everything.
fn mistaken_time(number: u64) -> Option<&'static str> {
    match number {
        1_000_000_000..10_000_000_000 => Some("seconds"),
        19_700_101_000_000..22_000_101_000_000 => Some("yyyyMMddHHmmss"),
        _ => None,
    }
}
