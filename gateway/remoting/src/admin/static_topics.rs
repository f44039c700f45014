//! Static topics, whose queues have one numbering across all broker groups. They can be created and
//! can grow, but a queue never moves to another broker group.

use std::collections::BTreeMap;

use gateway_core::status::remoting::Rejection;
use proto::{
    admin::{QueueConfig, StaticQueues},
    remoting,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::topics::{self, queue_configs};
use crate::{
    call::{Call, Outcome, success},
    requests::routes::queue_mapping,
};

/// RocketMQ's `TopicQueueMappingDetail`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mapping {
    scope: String,
    total_queues: u32,
    epoch: i64,
    /// By logical id: the physical queues that it has been, the current one last.
    #[serde(default)]
    hosted_queues: BTreeMap<u32, Vec<PhysicalQueue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PhysicalQueue {
    bname: String,
    queue_id: u32,
    logic_offset: i64,
    start_offset: i64,
}

pub(crate) async fn put(call: &mut Call) -> Outcome {
    let update = topics::from_header(call).await?;
    let mut update = update.ok_or_else(|| Rejection::invalid("a retry topic cannot be static"))?;
    call.frame.body = quote_number_keys(&call.frame.body).into();
    let Mapping { scope, total_queues, epoch, hosted_queues } = call.body()?;
    let broker = call.broker_group().await?;
    let remapped = || {
        Rejection::invalid("remapping a static topic is not supported: a queue stays on its broker")
    };
    let mut by_physical_id = BTreeMap::new();
    for (logical_id, history) in hosted_queues {
        match &history[..] {
            [PhysicalQueue { bname, queue_id, logic_offset: 0, start_offset: 0 }]
                if bname == broker.as_str() =>
            {
                by_physical_id.insert(*queue_id, logical_id)
            }
            _ => return Err(remapped()),
        };
    }
    let new = StaticQueues {
        scope,
        total: total_queues,
        epoch,
        logical_ids: by_physical_id.values().copied().collect(),
    };
    if !by_physical_id.keys().zip(0..).all(|(id, expected)| *id == expected) {
        return Err(Rejection::invalid(
            "the queues of a static topic must be numbered from 0 on each broker",
        ));
    }

    let hosts = queue_configs(call, &update.topic).await?;
    let here = hosts.into_iter().find(|host| host.broker_name == broker.as_str());
    // Tools send an empty mapping to the other brokers of the cluster.
    if here.is_none() && new.logical_ids.is_empty() {
        return Ok(success());
    }
    let old = here.and_then(|host| host.options?.static_queues).unwrap_or_default();
    if !new.logical_ids.starts_with(&old.logical_ids) {
        return Err(remapped());
    }
    if new.epoch < old.epoch && call.optional("force")? != Some(true) {
        return Err(Rejection::invalid(format!(
            "the static topic has the newer epoch {}",
            old.epoch
        )));
    }
    update.hosts[0].options.get_or_insert_default().static_queues = Some(new);
    topics::write(call, vec![update]).await?;
    Ok(success())
}

/// A static topic's `TopicQueueMappingDetail` on one broker group.
pub(super) fn detail(host: &QueueConfig) -> Option<Value> {
    let queues = host.options.as_ref()?.static_queues.as_ref()?;
    let history = |(physical_id, logical_id): (u32, &u32)| {
        let only = json!({
            "gen": 0,
            "queueId": physical_id,
            "bname": host.broker_name,
            "logicOffset": 0,
            "startOffset": 0,
            "endOffset": -1,
            "timeOfStart": -1,
            "timeOfEnd": -1,
        });
        (logical_id.to_string(), json!([only]))
    };
    let mut detail = queue_mapping(remoting::topic_name(&host.topic), &host.broker_name, queues);
    detail["hostedQueues"] = (0..).zip(&queues.logical_ids).map(history).collect();
    Some(detail)
}

/// fastjson writes the keys of a map of numbers without quotation marks. The only texts in a
/// mapping are names, which have no braces or commas.
fn quote_number_keys(body: &[u8]) -> Vec<u8> {
    let mut quoted = Vec::with_capacity(body.len());
    for part in body.split_inclusive(|byte| matches!(byte, b'{' | b',')) {
        let (key, rest) =
            part.split_at(part.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let is_number_key = !key.is_empty() && rest.starts_with(b":");
        if is_number_key {
            quoted.extend([b"\"", key, b"\"", rest].concat());
        } else {
            quoted.extend(part);
        }
    }
    quoted
}
