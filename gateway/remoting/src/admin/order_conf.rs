//! The NameServer's KV store. NameServers are stateless, so only the namespace of ordered topics
//! exists, and its entries are stored with their topics.

use std::collections::BTreeMap;

use gateway_core::status::remoting::Rejection;
use proto::{admin::QueueConfig, remoting};
use serde_json::json;

use super::{
    admin,
    topics::{queue_configs, update_of},
};
use crate::call::{Call, Outcome, json, success};

const NAMESPACE: &str = "ORDER_TOPIC_CONFIG";

pub(crate) async fn put(call: &mut Call) -> Outcome {
    let hosts = hosts(call, "PutKvConfig").await?;
    if hosts.is_empty() {
        return Err(Rejection::invalid(format!(
            "only the namespace {NAMESPACE} is supported, with an existing topic as the key: \
             NameServers store nothing"
        )));
    }
    let value: String = call.required("value")?;
    write(call, &hosts, &value).await
}

pub(crate) async fn delete(call: &mut Call) -> Outcome {
    let hosts = hosts(call, "DeleteKvConfig").await?;
    write(call, &hosts, "").await
}

pub(crate) async fn get(call: &mut Call) -> Outcome {
    let hosts = hosts(call, "GetKvConfig").await?;
    let missing = || Rejection::not_found("the namespace has no such key");
    Ok(success().with("value", hosts.iter().find_map(value).ok_or_else(missing)?))
}

pub(crate) async fn list(call: &mut Call) -> Outcome {
    call.authorize("GetKvListByNamespace", [])?;
    let is_known = call.text("namespace") == NAMESPACE;
    let all = if is_known { queue_configs(call, "").await? } else { Vec::new() };
    let table: BTreeMap<_, _> = all
        .iter()
        .filter_map(|config| Some((remoting::topic_name(&config.topic), value(config)?)))
        .collect();
    if table.is_empty() {
        return Err(Rejection::not_found("the namespace has no keys"));
    }
    Ok(json(&json!({ "table": table })))
}

fn value(host: &QueueConfig) -> Option<&str> {
    host.options.as_ref()?.order_conf.as_deref()
}

/// The hosts of the topic that the key names; none in another namespace.
async fn hosts(call: &mut Call, operation: &'static str) -> Result<Vec<QueueConfig>, Rejection> {
    call.authorize(operation, [])?;
    match remoting::topic(call.text("key")) {
        Ok(topic) if call.text("namespace") == NAMESPACE => {
            queue_configs(call, topic.as_str()).await
        }
        Ok(_) | Err(_) => Ok(Vec::new()),
    }
}

async fn write(call: &mut Call, hosts: &[QueueConfig], new: &str) -> Outcome {
    let outdated: Vec<_> =
        hosts.iter().filter(|host| value(host).unwrap_or_default() != new).collect();
    if let Some(first) = outdated.first() {
        let mut request = update_of(first);
        request.broker_names = outdated.iter().map(|host| host.broker_name.clone()).collect();
        request.options.get_or_insert_default().order_conf = Some(new.to_owned());
        admin!(call, admin.update_topic, request);
    }
    Ok(success())
}
