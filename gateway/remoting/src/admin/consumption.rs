//! The topics that a consumer group has consumed, and the times of the messages around its offsets.

use std::collections::BTreeSet;

use gateway_core::status::remoting::Rejection;
use jiff::tz::TimeZone;
use proto::{
    ConsumerGroup, Queue, QueueId,
    admin::{GroupProgressRequest, QueueProgress},
    clock::wall_now,
    remoting,
};
use serde_json::json;

use super::{
    ADMIN_TIMEOUT,
    connections::describe_clients,
    message_queue,
    messages::store_time,
    progress::{queues_here, retry_queue},
    request,
};
use crate::call::{Call, Outcome, json};

/// RocketMQ's time of a message that does not exist.
const NO_TIME: i64 = -1;

/// The group's offsets on the request's broker group; none for a group that is unknown there.
async fn offsets(call: &mut Call) -> Result<Vec<QueueProgress>, Rejection> {
    let group: ConsumerGroup = call.required("group")?;
    let broker = call.broker_group().await?;
    let is_absent = describe_clients(call, &broker, group.as_str()).await?.is_absent;
    let message = GroupProgressRequest { group: group.to_string(), topic: String::new() };
    let request = request(call, message).await?;
    let mut found = call.server.admin.group_progress(request).await?.into_inner();
    found.queues.retain(|queue| queue.broker_name == broker.as_str());
    // The failure of another broker group does not matter.
    match found.error {
        Some(error) if found.queues.is_empty() && !is_absent => Err(error.into()),
        Some(_) | None => Ok(found.queues),
    }
}

pub(crate) async fn topics(call: &mut Call) -> Outcome {
    call.set_timeout(ADMIN_TIMEOUT);
    let offsets = offsets(call).await?;
    let topics: BTreeSet<_> =
        offsets.iter().map(|progress| remoting::topic_name(&progress.topic)).collect();
    let address = call.store_host(&call.broker_group().await?);
    Ok(json(&json!({ "topicList": topics, "brokerAddr": address.to_string() })))
}

pub(crate) async fn time_spans(call: &mut Call) -> Outcome {
    call.set_timeout(ADMIN_TIMEOUT);
    let topic = call.topic()?;
    let broker = call.broker_group().await?;
    let queues = match remoting::retrying_group(&topic) {
        Some(_) => vec![retry_queue(call, &topic).await?],
        None => queues_here(call, &topic, &broker).await?,
    };
    let mut offsets = offsets(call).await?;
    offsets.retain(|progress| progress.topic == topic.as_str());
    let mut spans = Vec::new();
    for info in queues {
        let queue = Queue { topic: topic.clone(), id: QueueId(info.queue_id) };
        let held = info.min_offset..info.max_offset;
        let time = async |offset: Option<u64>| -> Result<Option<i64>, Rejection> {
            let Some(offset) = offset.filter(|offset| held.contains(offset)) else {
                return Ok(None);
            };
            Ok(store_time(call, &queue, offset).await?.map(|time| time.0.cast_signed()))
        };
        let progress = offsets.iter().find(|progress| progress.queue_id == info.queue_id);
        let next = progress.map_or(0, |progress| progress.committed_offset).max(held.start);
        let first = time(Some(held.start)).await?;
        let last = time(held.end.checked_sub(1)).await?;
        let consumed = time(next.checked_sub(1)).await?.or(first);
        let delay =
            time(Some(next)).await?.map_or(0, |stored_ms| wall_now().0.cast_signed() - stored_ms);
        spans.push(json!({
            "messageQueue": message_queue(topic.as_str(), broker.to_string(), info.queue_id),
            "minTimeStamp": first.unwrap_or(NO_TIME),
            "maxTimeStamp": last.unwrap_or(NO_TIME),
            "consumeTimeStamp": consumed.unwrap_or(NO_TIME),
            "minTimeStampStr": local_time(first),
            "maxTimeStampStr": local_time(last),
            "consumeTimeStampStr": local_time(consumed),
            "delayTime": delay.max(0),
        }));
    }
    Ok(json(&json!({ "consumeTimeSpanSet": spans })))
}

/// A time in RocketMQ's notation, in this node's zone.
fn local_time(milliseconds: Option<i64>) -> String {
    let time =
        jiff::Timestamp::from_millisecond(milliseconds.unwrap_or(NO_TIME)).unwrap_or_default();
    time.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d#%H:%M:%S:%3f").to_string()
}
