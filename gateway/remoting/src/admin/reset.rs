//! Resets of a consumer group's offsets.

use gateway_core::status::remoting::Rejection;
use proto::{
    admin::{ListGroupsRequest, QueueReset, ResetOffsetsRequest, reset_offsets_request::To},
    remoting::json::offset_table,
};

use super::{admin, message_queue};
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
    let request = ResetOffsetsRequest {
        group: call.required("group")?,
        topic: topic.to_string(),
        broker_name: call.broker_group().await?.to_string(),
        queue_id,
        to: Some(to),
    };
    let queues = match reset_queues(call, request).await {
        Ok(queues) => queues,
        Err(failure) if failure.is_transient() || failure.is_forbidden() => {
            return Err(failure);
        }
        // The admin service has one code for all refusals.
        Err(refusal) => {
            call.server.leaders.find_topic(&call.caller, &topic).await?;
            let is_unknown = group_exists(call).await == Ok(false);
            return Err(if is_unknown {
                Rejection::group_not_found(refusal.remark)
            } else {
                refusal
            });
        }
    };
    let entries = queues.into_iter().map(|queue| {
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

async fn reset_queues(
    call: &mut Call,
    request: ResetOffsetsRequest,
) -> Result<Vec<QueueReset>, Rejection> {
    Ok(admin!(call, admin.reset_offsets, request).queues)
}

async fn group_exists(call: &mut Call) -> Result<bool, Rejection> {
    let groups = admin!(call, admin.list_groups, ListGroupsRequest {}).groups;
    Ok(groups.iter().any(|config| config.group == call.text("group")))
}
