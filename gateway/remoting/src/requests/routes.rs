//! Route and cluster information requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use gateway_core::{
    remoting::RemotingRoute,
    status::{Refusal, remoting::Rejection},
};
use proto::{
    BrokerName, Topic,
    acl::Actions,
    admin::{QueueConfig, StaticQueues, TopicOptions},
    classic::request::Operation,
    remoting::{
        self,
        routes::{INHERIT, READ, TEMPLATE_TOPIC, WRITE, perm},
    },
};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::future_topics;
use crate::{
    call::{Call, Outcome, on_topic},
    number_keys::json_for,
    server::reply_cluster,
};

/// The version ordinal of Java 4.9.8, which names the broker in its requests.
const NAMES_BROKER: i32 = 409;
/// How long a route waits for the count of queues that are now read-only.
const DRAINING_TIMEOUT: Duration = Duration::from_millis(300);

/// A topic's queues in one broker group.
struct Share {
    group: BrokerName,
    readable: u32,
    writable: u32,
    perm: u32,
    options: TopicOptions,
}

impl Share {
    fn plain(group: BrokerName, queues: u32, perm: u32) -> Self {
        Self { group, readable: queues, writable: queues, perm, options: TopicOptions::default() }
    }
}

pub(crate) async fn route(call: &mut Call) -> Outcome {
    let mut shares = match call.server.canonical_topic(call.text("topic")) {
        name if name == TEMPLATE_TOPIC => template(call).await?,
        name => {
            // An invalid name is a topic that does not exist: producers then try the template.
            let topic = remoting::topic(&name).map_err(Rejection::topic_not_found)?;
            let actions = Actions::PUB
                .or(Actions::SUB)
                .or(Actions::GET)
                .or(Actions::CREATE)
                .or(Actions::UPDATE);
            call.authorize("GetRouteInfo", [on_topic(&topic, actions)])?;
            shares(call, &topic).await?
        }
    };
    // Clients wait for every group of a route. One that only elects a leader stays, so that its
    // queues are not rebalanced.
    shares.retain(|share| call.server.leaders.is_available(&share.group));
    if shares.is_empty() {
        // As from RocketMQ. Clients keep their last route.
        return Err(Rejection::topic_not_found("no broker group of the topic is available"));
    }
    let several = call.server.leaders.view().groups().len() > 1;
    let names_broker = call.frame.language == "JAVA" && call.frame.version >= NAMES_BROKER;
    let queues = |share: &Share| {
        json!({
            "brokerName": share.group.as_str(),
            "readQueueNums": share.readable,
            "writeQueueNums": share.writable,
            "perm": share.perm,
            "topicSysFlag": share.options.sys_flag(),
        })
    };
    let broker = |share: &Share| broker_data(call, &share.group, !several || names_broker);
    let mut route = json!({
        "brokerDatas": shares.iter().map(broker).collect::<Vec<_>>(),
        "queueDatas": shares.iter().map(queues).collect::<Vec<_>>(),
        "filterServerTable": {},
    });
    for Share { group, options, .. } in &shares {
        if let Some(queues) = &options.static_queues {
            route["topicQueueMappingByBroker"][group.as_str()] =
                queue_mapping(call.text("topic"), group.as_str(), queues);
        }
    }
    Ok(json_for(call, &route))
}

/// A static topic's `TopicQueueMappingInfo` on one broker group.
pub(crate) fn queue_mapping(topic: &str, group: &str, queues: &StaticQueues) -> Value {
    let physical_ids: BTreeMap<_, _> = queues.logical_ids.iter().zip(0_u32..).collect();
    json!({
        "topic": topic,
        "bname": group,
        "scope": queues.scope,
        "epoch": queues.epoch,
        "totalQueues": queues.total,
        "dirty": false,
        "currIdMap": physical_ids,
    })
}

pub(crate) async fn cluster(call: &mut Call) -> Outcome {
    call.authorize("GetClusterInfo", [])?;
    let groups = call.server.leaders.groups(&call.caller).await?;
    let mut brokers = BTreeMap::new();
    let mut clusters = BTreeMap::<_, Vec<_>>::new();
    for group in &groups {
        let data = broker_data(call, group, groups.len() == 1);
        if data["brokerAddrs"] != json!({}) {
            brokers.insert(group.as_str(), data);
            clusters.entry(call.server.cluster_of(group)).or_default().push(group.as_str());
        }
    }
    Ok(json_for(call, &json!({ "brokerAddrTable": brokers, "clusterAddrTable": clusters })))
}

/// Only the first broker group creates topics on use, so that two groups never create the same
/// topic. The others are listed without queues: an idle Java 4 producer has no other route, and gets
/// transaction checks only from the brokers that it knows.
async fn template(call: &mut Call) -> Result<Vec<Share>, Rejection> {
    call.authorize("GetRouteInfo", [])?;
    let groups = call.server.leaders.groups(&call.caller).await?;
    let queues = if call.server.leaders.is_available(&groups[0]) {
        call.at(&groups[0], Operation::Describe(String::new())).await?.auto_create_queues
    } else {
        0
    };
    // Go would keep the empty route for a topic that is created a moment later.
    if queues == 0 && call.frame.language == "GO" {
        return Err(Rejection::topic_not_found(
            "topics are not created on use: auto_create_topics is off",
        ));
    }
    let share = |(index, group)| {
        if index == 0 && queues > 0 {
            Share::plain(group, queues, READ | WRITE | INHERIT)
        } else {
            Share::plain(group, 0, 0)
        }
    };
    Ok(groups.into_iter().enumerate().map(share).collect())
}

/// The broker name and id of each queue that a client finds readable in the topic's route, sorted.
pub(super) async fn readable_queues(
    call: &Call,
    topic: &Topic,
) -> Result<Vec<(String, i64)>, Rejection> {
    let mut queues = BTreeSet::new();
    for share in shares(call, topic).await? {
        let (name, count) = match &share.options.static_queues {
            Some(all) if all.scope == "__global__" => ("__syslo__global__".to_owned(), all.total),
            Some(all) => (format!("__syslo__{}", all.scope), all.total),
            None if share.perm & READ != 0 && call.server.leaders.is_available(&share.group) => {
                (share.group.to_string(), share.readable)
            }
            None => continue,
        };
        queues.extend((0..count).map(|id| (name.clone(), id.into())));
    }
    Ok(queues.into_iter().collect())
}

async fn shares(call: &Call, topic: &Topic) -> Result<Vec<Share>, Rejection> {
    let leaders = &call.server.leaders;
    let cluster = reply_cluster(topic.as_str());
    let is_retry = remoting::retrying_group(topic).is_some();
    if is_retry || cluster.is_some() {
        // Clients ask for these before they exist, and would wait 30 s after a miss.
        let mut groups = leaders.groups(&call.caller).await?;
        groups.retain(|group| is_retry || cluster == Some(&call.server.cluster_of(group)));
        if !groups.is_empty() {
            let one_queue = |group| Share::plain(group, 1, READ | WRITE);
            return Ok(groups.into_iter().map(one_queue).collect());
        }
    }
    let route = match leaders.find_topic(&call.caller, topic).await {
        Err(Refusal::TopicNotFound(_)) => return missing_topic(call, topic).await,
        route => route?,
    };
    let share = async |(group, writable): (BrokerName, u32), config: Option<QueueConfig>| {
        let options = config.as_ref().and_then(|config| config.options.clone()).unwrap_or_default();
        if let Some(config) = config.as_ref().filter(|config| config.version >= route.version) {
            let readable = config.read_queues;
            let writable = config.write_queues;
            return Share { group, readable, writable, perm: perm(config.allowed()), options };
        }
        // The leader is down or behind.
        let describe = Operation::Describe(topic.to_string());
        let readable = match config {
            Some(last) => last.read_queues,
            None if !leaders.is_available(&group) => 0,
            None => match timeout(DRAINING_TIMEOUT, call.at(&group, describe)).await {
                Ok(Ok(described)) => described.readable_queues,
                Ok(Err(_)) | Err(_) => 0,
            },
        };
        Share {
            group,
            readable: readable.max(writable).max(1),
            writable,
            perm: perm(route.permission),
            options,
        }
    };
    let hosts = route.placement.iter().cloned().zip(leaders.queue_configs_of(&route).await);
    let shares: Vec<_> = hosts.map(|(host, config)| share(host, config)).collect();
    match join_all(shares).await {
        shares if shares.is_empty() => Err(Refusal::TopicNotFound(topic.clone()).into()),
        shares => Ok(shares),
    }
}

async fn missing_topic(call: &Call, topic: &Topic) -> Result<Vec<Share>, Rejection> {
    let named = groups_named(call, topic);
    if named.is_ok() || !call.caller.may(&on_topic(topic, Actions::SUB)) {
        return named;
    }

    let placement = future_topics::placement(&call.server.leaders, &call.caller, topic).await;
    placement.map_or(named, |(group, queues)| Ok(vec![Share::plain(group, queues, READ | WRITE)]))
}

/// RocketMQ has a topic named after each cluster and broker, by whose route `createTopic` finds
/// them. A broker's is created by its first send, such as a probe of `clusterRT`. A cluster's can be
/// neither written nor read.
fn groups_named(call: &Call, topic: &Topic) -> Result<Vec<Share>, Rejection> {
    let mut groups = call.server.leaders.view().groups();
    let name = topic.as_str();
    groups.retain(|group| group.as_str() == name || call.server.cluster_of(group) == name);
    if groups.is_empty() {
        return Err(Refusal::TopicNotFound(topic.clone()).into());
    }
    let share = |group: BrokerName| {
        let perm = if group.as_str() == name { READ | WRITE | INHERIT } else { INHERIT };
        Share::plain(group, 1, perm)
    };
    Ok(groups.into_iter().map(share).collect())
}

/// Clients send only to broker id 0. Every replica serves them, and forwards if it does not lead.
fn broker_data(call: &Call, group: &BrokerName, may_be_this_node: bool) -> Value {
    let config = &call.server.config;
    let listener = call.caller.listener;
    let this_node = || match config.advertised_at(listener) {
        None => std::net::SocketAddr::new(
            call.caller.local.ip().to_canonical(),
            call.caller.local.port(),
        )
        .to_string(),
        Some(advertised) => advertised.to_owned(),
    };
    let mut addresses = BTreeMap::new();
    if config.route == RemotingRoute::AccessPoint && may_be_this_node {
        addresses.insert(0, this_node());
    } else if let Some(view) = call.server.leaders.view().group(group) {
        let alive =
            view.members.iter().filter(|member| member.alive && !member.client_address.is_empty());
        addresses
            .extend(alive.map(|member| (member.node_id, member.address_at(listener).to_owned())));
        let leader = view.leader_at(listener);
        let master =
            call.server.group_address(group, listener).or_else(|| leader.map(str::to_owned));
        let master = master.or_else(|| addresses.values().next().cloned());
        addresses
            .retain(|_, address| ![leader, master.as_deref()].contains(&Some(address.as_str())));
        addresses.extend(master.map(|address| (0, address)));
    }
    json!({
        "cluster": call.server.cluster_of(group),
        "brokerName": group.as_str(),
        "brokerAddrs": addresses,
        "enableActingMaster": false,
    })
}
