//! The offsets of topics and the progress of consumer groups.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use proto::{
    Queue, QueueId, Topic,
    acl::Actions,
    admin::{DescribeTopicRequest, GroupConfig, GroupProgressRequest, QueueProgress},
    classic::request::Operation,
    remoting::{self, json::offset_table},
};
use serde_json::json;

use super::{admin, groups::list, message_queue, messages::store_time};
use crate::{
    remoting::call::{Call, Outcome, json, on_topic, success},
    status::remoting::Rejection,
};

/// Below the 50 s that `brokerConsumeStats` waits.
const ALL_PROGRESS_TIMEOUT: Duration = Duration::from_secs(40);

pub(in crate::remoting) async fn topic_stats(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    let queues =
        admin!(call, admin.describe_topic, DescribeTopicRequest { topic: topic.to_string() })
            .queues;
    let broker = call.broker_group().await?;
    let mut entries = Vec::new();
    for info in queues.into_iter().filter(|queue| queue.broker_name == broker.as_str()) {
        // Each timestamp costs a read. The offsets matter more, so they do not wait or fail for it.
        let mut updated = None;
        if info.max_offset > info.min_offset && Instant::now() < call.caller.deadline {
            let queue = Queue { topic: topic.clone(), id: QueueId(info.queue_id) };
            updated = store_time(call, &queue, info.max_offset - 1).await.ok().flatten();
        }
        let offsets = json!({
            "minOffset": info.min_offset,
            "maxOffset": info.max_offset,
            "lastUpdateTimestamp": updated.map_or(0, |time| time.0),
        });
        entries.push((message_queue(topic.as_str(), info.broker_name, info.queue_id), offsets));
    }
    Ok(success().with_body(offset_table(entries)))
}

pub(in crate::remoting) async fn consumer_groups(call: &mut Call) -> Outcome {
    let topic: Topic = call.topic()?;
    call.authorize("QueryTopicConsumeByWho", [on_topic(&topic, Actions::GET)])?;
    let groups = call.at_leader(Operation::GroupsOf(topic.to_string())).await?.groups;
    Ok(json(&json!({ "groupList": groups })))
}

pub(in crate::remoting) async fn progress(call: &mut Call) -> Outcome {
    let topic = call.frame.field("topic").map(remoting::topic).transpose()?;
    let topic = topic.map(|topic| topic.to_string()).unwrap_or_default();
    let request = GroupProgressRequest { group: call.required("consumerGroup")?, topic };
    Ok(success().with_body(consume_stats(progress_here(call, request).await?)))
}

/// The progress of every consumer group, topic by topic.
pub(in crate::remoting) async fn all_progress(call: &mut Call) -> Outcome {
    let (mut groups, mut lag) = (Vec::new(), 0);
    let listed = list(call).await?;
    call.set_timeout(ALL_PROGRESS_TIMEOUT);
    for GroupConfig { group, .. } in listed {
        if Instant::now() >= call.caller.deadline {
            return Err(Rejection::failed("too many consumer groups; use consumerProgress -g"));
        }
        let request = GroupProgressRequest { group: group.clone(), topic: String::new() };
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for queue in progress_here(call, request).await? {
            lag += queue.max_offset.saturating_sub(queue.committed_offset);
            topics.entry(queue.topic.clone()).or_default().push(queue);
        }
        let stats: Vec<String> = topics.into_values().map(consume_stats).collect();
        groups.push(format!("{{{}:[{}]}}", json!(group), stats.join(",")));
    }
    let address = json!(call.store_host(&call.broker_group().await?).to_string());
    Ok(success().with_body(format!(
        r#"{{"brokerAddr":{address},"consumeStatsList":[{}],"totalDiff":{lag}}}"#,
        groups.join(",")
    )))
}

/// The progress in the queues of the request's broker group.
async fn progress_here(
    call: &mut Call,
    request: GroupProgressRequest,
) -> Result<Vec<QueueProgress>, Rejection> {
    let mut queues = admin!(call, admin.group_progress, request).queues;
    let broker = call.broker_group().await?;
    queues.retain(|queue| queue.broker_name == broker.as_str());
    Ok(queues)
}

fn consume_stats(queues: Vec<QueueProgress>) -> String {
    offset_table(queues.into_iter().map(|queue| {
        let offsets = json!({
            "brokerOffset": queue.max_offset,
            "consumerOffset": queue.committed_offset,
            "pullOffset": queue.next_offset,
            "lastTimestamp": queue.last_consumed_ms,
        });
        (message_queue(&queue.topic, queue.broker_name, queue.queue_id), offsets)
    }))
}
