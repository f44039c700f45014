//! The runtime table of the broker that a tool dialled, and the traffic of its broker group.

use std::collections::BTreeMap;

use gateway_core::{remoting::RemotingRoute, status::remoting::Rejection};
use proto::{
    admin::{
        BrokerStatsRequest, GetTrafficRequest, GetTrafficResponse, RuntimeEntry, TrafficWindow,
        get_traffic_request::Kind,
    },
    remoting,
};
use serde_json::{Value, json};

use super::{admin, connections::VERSION};
use crate::call::{Call, Outcome, json};

type Table = BTreeMap<String, String>;

/// RocketMQ's keys, each with the key of ours that has its value.
const ALIASES: [(&str, &str); 5] = [
    ("getTransferredTps", "getFoundTps"),
    // As version 4 spells it.
    ("getTransferedTps", "getFoundTps"),
    // RocketMQ counts the responses that have messages.
    ("getFoundTps", "getHitTps"),
    ("consumeQueueDiskRatio", "commitLogDiskRatio"),
    ("timerCongestNum", "timerPending"),
];
/// Requests here wait in no thread pool, and there is no lock around the page cache, no transient
/// store, and no queue before the timers. Tools fail without these keys.
const ALWAYS_ZERO: [&str; 16] = [
    "ackThreadPoolQueueHeadWaitTimeMills",
    "ackThreadPoolQueueSize",
    "dispatchMaxBuffer",
    "pageCacheLockTimeMills",
    "pullThreadPoolQueueCapacity",
    "pullThreadPoolQueueHeadWaitTimeMills",
    "pullThreadPoolQueueSize",
    "queryThreadPoolQueueCapacity",
    "queryThreadPoolQueueHeadWaitTimeMills",
    "queryThreadPoolQueueSize",
    "remainTransientStoreBufferNumbs",
    "sendThreadPoolQueueCapacity",
    "sendThreadPoolQueueHeadWaitTimeMills",
    "sendThreadPoolQueueSize",
    "startAcceptSendRequestTimeStamp",
    "timerOffsetBehind",
];
/// The beginnings of the keys whose values only the leader has.
const OF_LEADER: [&str; 7] =
    ["msg", "put", "get", "timerEnqueue", "timerDequeue", "consumerClients", "producerClients"];

pub(crate) async fn runtime(call: &mut Call) -> Outcome {
    let pair = |entry: RuntimeEntry| (entry.key, entry.value);
    let mut table = Table::new();
    if call.server.leaders.own_group().is_none() {
        table.extend(traffic(call, Kind::Runtime, "", "").await?.runtime.into_iter().map(pair));
    } else {
        let own = admin!(call, admin.broker_stats, BrokerStatsRequest {});
        table.extend(own.runtime.into_iter().map(pair));
        // Tools take such a follower for the master. Without a leader there is no traffic to add.
        let config = &call.server.config;
        let may_be_master =
            config.route == RemotingRoute::AccessPoint || config.group_address().is_some();
        if may_be_master
            && !own.leads
            && let Ok(leader) = traffic(call, Kind::Runtime, "", "").await
        {
            let is_shared =
                |entry: &RuntimeEntry| OF_LEADER.iter().any(|of| entry.key.starts_with(of));
            table.extend(leader.runtime.into_iter().filter(is_shared).map(pair));
        }
    }
    translate(&mut table);
    Ok(json(&json!({ "table": table })))
}

/// Adds the keys and formats of RocketMQ.
fn translate(table: &mut Table) {
    for (theirs, ours) in ALIASES {
        table.extend(table.get(ours).cloned().map(|value| (theirs.to_owned(), value)));
    }
    let [total, free, unsynced] = ["commitLogDirCapacity", "commitLogDirFree", "unsyncedBytes"]
        .map(|key| size(table.get(key).and_then(|value| value.parse().ok()).unwrap_or_default()));
    let formatted = [
        ("brokerVersion", VERSION.to_string()),
        ("commitLogDirCapacity", format!("Total : {total}, Free : {free}.")),
        ("remainHowManyDataToFlush", unsynced),
    ];
    let zeros = ALWAYS_ZERO.map(|key| (key, "0".to_owned()));
    table.extend(formatted.into_iter().chain(zeros).map(|(key, value)| (key.to_owned(), value)));
}

fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes} B"),
        power => {
            let value = bytes as f64 / 1024_u64.pow(power) as f64;
            format!("{value:.1} {}", UNITS[power as usize - 1])
        }
    }
}

/// One series over the last minute, hour and day.
pub(crate) async fn rates(call: &mut Call) -> Outcome {
    call.authorize("ViewBrokerStatsData", [])?;
    let name = call.text("statsName").to_owned();
    let key = call.text("statsKey").to_owned();
    let missing = || Rejection::failed(format!("The stats <{name}> <{key}> not exist"));
    let (topic, group) = key.split_once('@').unwrap_or((&key, ""));
    let kind = match (name.trim_end_matches("_WITHOUT_SYSTEM_TOPIC"), topic) {
        ("BROKER_PUT_NUMS", _) => Kind::AllSent,
        ("BROKER_GET_NUMS", _) => Kind::AllDelivered,
        ("TOPIC_PUT_NUMS" | "TOPIC_PUT_SIZE", "RMQ_SYS_TRANS_HALF_TOPIC") => Kind::Half,
        ("TOPIC_PUT_NUMS" | "TOPIC_PUT_SIZE", "SCHEDULE_TOPIC_XXXX") => Kind::Delayed,
        ("TOPIC_PUT_NUMS" | "TOPIC_PUT_SIZE", _) => Kind::Sent,
        ("GROUP_GET_NUMS" | "GROUP_GET_SIZE", _) => Kind::Delivered,
        ("SNDBCK_PUT_NUMS", _) => Kind::SentBack,
        _ => return Err(Rejection::failed(format!("the stats {name} are not kept by RaftMQ"))),
    };
    let is_of_cluster = matches!(kind, Kind::AllSent | Kind::AllDelivered);
    let has_group = matches!(kind, Kind::Delivered | Kind::SentBack);
    if has_group == group.is_empty()
        || is_of_cluster && key != call.server.cluster_of(&call.broker_group().await?)
    {
        return Err(missing());
    }
    let topic = match kind {
        Kind::Sent | Kind::Delivered | Kind::SentBack => {
            remoting::topic(topic).map_err(|_| missing())?.to_string()
        }
        _ => String::new(),
    };
    let found = traffic(call, kind, &topic, group).await?;
    let [minute, hour, day] = [found.minute, found.hour, found.day].map(Option::unwrap_or_default);
    if day.messages == 0 && !is_of_cluster {
        return Err(missing());
    }
    let [minute, hour, day] =
        [minute, hour, day].map(|window| item(&window, name.ends_with("_SIZE")));
    Ok(json(&json!({ "statsMinute": minute, "statsHour": hour, "statsDay": day })))
}

fn item(window: &TrafficWindow, in_bytes: bool) -> Value {
    let sum = if in_bytes { window.bytes } else { window.messages };
    json!({
        "sum": sum,
        "tps": sum as f64 / window.seconds,
        "avgpt": sum as f64 / window.calls.max(1) as f64,
    })
}

pub(super) async fn traffic(
    call: &mut Call,
    kind: Kind,
    topic: &str,
    group: &str,
) -> Result<GetTrafficResponse, Rejection> {
    let request = GetTrafficRequest {
        broker_name: call.broker_group().await?.to_string(),
        kind: kind.into(),
        topic: topic.into(),
        group: group.into(),
    };
    Ok(admin!(call, admin.get_traffic, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_rocketmq_writes_them() {
        let sizes = [0, 1023, 1024, 3 << 29, u64::MAX].map(size);
        assert_eq!(sizes, ["0 B", "1023 B", "1.0 KiB", "1.5 GiB", "16.0 EiB"]);
    }
}
