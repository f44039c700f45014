//! The counters of the broker that a tool dialled.

use std::collections::BTreeMap;

use proto::admin::{BrokerStatsRequest, Flow};
use serde_json::json;

use super::admin;
use crate::{
    remoting::call::{Call, Outcome, json},
    status::remoting::Rejection,
};

pub(in crate::remoting) async fn runtime(call: &mut Call) -> Outcome {
    let entries = admin!(call, admin.broker_stats, BrokerStatsRequest {}).runtime;
    let mut table: BTreeMap<String, String> =
        entries.into_iter().map(|it| (it.key, it.value)).collect();
    // Tools parse these two as well; here every message that is found is transferred.
    let found = table.get("getFoundTps").cloned().unwrap_or_default();
    for key in ["getTransferredTps", "getTotalTps"] {
        table.entry(key.to_owned()).or_insert_with(|| found.clone());
    }
    Ok(json(&json!({ "table": table })))
}

/// Messages in the last minute and day. There is no count for the last hour.
pub(in crate::remoting) async fn rates(call: &mut Call) -> Outcome {
    let stats = admin!(call, admin.broker_stats, BrokerStatsRequest {});
    let (name, key) = (call.text("statsName"), call.text("statsKey"));
    let flow = match name {
        "TOPIC_PUT_NUMS" => {
            stats.topics.into_iter().find(|it| it.topic == key).and_then(|it| it.flow)
        }
        "GROUP_GET_NUMS" => {
            let is_wanted = |topic, group| key.split_once('@') == Some((topic, group));
            stats.groups.iter().find(|it| is_wanted(&it.topic, &it.group)).and_then(|it| it.flow)
        }
        _ => None,
    };
    let missing = || Rejection::failed(format!("The stats <{name}> <{key}> not exist"));
    let Flow { messages_per_second, messages_in_a_day, .. } = flow.ok_or_else(missing)?;
    Ok(json(&json!({
        "statsMinute": { "tps": messages_per_second },
        "statsHour": {},
        "statsDay": { "sum": messages_in_a_day },
    })))
}
