//! The entry of a topic.

use std::{num::NonZeroU64, str::FromStr};

use anyhow::{Context, Result, ensure};
use proto::{
    BrokerName, Topic,
    admin::{TopicHost, TopicSpec},
    lite::TopicAttributes,
    placement::{DEFAULT_MAX_KEYS, DEFAULT_WINDOW_MS},
    spec::{permission_word, validate_topic},
    topic_attributes::types,
    v2::{MessageType, Permission},
};

use super::{
    is_managed_topic,
    values::{duration, flag, given, number, optional, size, table, value},
};
use crate::{
    admin::{session::specs::DEFAULT_QUEUES, topics::dedup},
    yaml::Node,
};

const TOPIC_KEYS: [&str; 10] = [
    "type",
    "retention",
    "retention_bytes",
    "dedup_key",
    "dedup_window",
    "dedup_max_keys",
    "dedup_refuse_conflicts",
    "dedup_spread",
    "attributes",
    "brokers",
];
/// These stand in the topic's entry, or in that of one of its broker groups.
const HOST_KEYS: [&str; 10] = [
    "queues",
    "read_queues",
    "permission",
    "local_time",
    "trace",
    "expire_unread",
    "order",
    "order_conf",
    "sys_flag",
    "multi_tag",
];

pub(crate) struct WantedTopic {
    /// With every setting present, except read counts that the entry omits. Without hosts if it
    /// names no broker groups.
    pub(crate) spec: TopicSpec,
    /// The settings for each broker group in that case.
    pub(crate) any_host: TopicHost,
}

pub(super) fn parse(name: &str, node: &Node) -> Result<WantedTopic> {
    name.parse::<Topic>()?;
    ensure!(is_managed_topic(name), "{name} is a topic that the brokers create by themselves");
    node.known_keys(&[&TOPIC_KEYS[..], &HOST_KEYS].concat())?;
    let mut spec = TopicSpec { topic: name.to_owned(), ..Default::default() };
    for kind in given(node, "type")?.map_or(&[][..], Node::items) {
        spec.accepts.extend(value(kind, "type", message_types)?.into_iter().map(i32::from));
    }
    if spec.accepts.is_empty() {
        spec.accepts.push(MessageType::Normal.into());
    }
    spec.retention_ms = Some(optional(node, "retention", duration)?.unwrap_or(0));
    spec.retention_bytes = Some(optional(node, "retention_bytes", size)?.unwrap_or(0));
    add_deduplication(node, &mut spec)?;
    if let Some(attributes) = node.get("attributes")? {
        attributes.known_keys(TopicAttributes::NAMES)?;
        let parsed = TopicAttributes::parse(&table(node, "attributes")?);
        spec.attributes = parsed.with_context(|| format!("line {}", attributes.line))?.to_map();
    }

    let defaults = TopicHost {
        write_queues: Some(DEFAULT_QUEUES),
        permission: Some(Permission::ReadWrite.into()),
        ..Default::default()
    };
    let any_host = host(node, &defaults)?;
    if let Some(brokers) = given(node, "brokers")? {
        spec.hosts = hosts(brokers, &any_host)?;
    }
    let mut checked = spec.clone();
    checked.hosts.extend(spec.hosts.is_empty().then(|| any_host.clone()));
    validate_topic(&checked)?;
    ensure!(
        checked.hosts.iter().any(|host| host.write_queues() > 0),
        "a topic has at least one queue"
    );
    Ok(WantedTopic { spec, any_host })
}

fn add_deduplication(node: &Node, spec: &mut TopicSpec) -> Result<()> {
    let key = optional(node, "dedup_key", dedup::parse_key)?.unwrap_or_default();
    let window_ms = optional(node, "dedup_window", dedup::parse_window)?;
    let max_keys = optional(node, "dedup_max_keys", number::<NonZeroU64>)?.map(u64::from);
    let refuses_conflicts = optional(node, "dedup_refuse_conflicts", flag)?;
    let spread = optional(node, "dedup_spread", flag)?.unwrap_or_default();

    if key.is_empty() {
        let line = node.line;
        ensure!(
            window_ms.or(max_keys).is_none(),
            "line {line}: dedup_window and dedup_max_keys need a dedup_key"
        );
        ensure!(
            refuses_conflicts != Some(true),
            "line {line}: dedup_refuse_conflicts needs a dedup_key"
        );
        ensure!(!spread, "line {line}: dedup_spread needs a dedup_key");
    } else {
        spec.dedup_window_ms = window_ms.or(Some(DEFAULT_WINDOW_MS));
        spec.dedup_max_keys = max_keys.or(Some(DEFAULT_MAX_KEYS));
        spec.dedup_refuse_conflicts = refuses_conflicts.or(Some(key != "id"));
        spec.dedup_spread = Some(spread);
    }
    spec.dedup_key = Some(key);
    Ok(())
}

fn message_types(text: &str) -> Result<Vec<MessageType>, String> {
    let expected = "NORMAL, FIFO, DELAY, TRANSACTION, PRIORITY, LITE or MIXED";
    types(text).map_err(|_| format!("{text:?} is not {expected}"))
}

/// From a list of names, or from a mapping of names to their own settings.
fn hosts(brokers: &Node, usual: &TopicHost) -> Result<Vec<TopicHost>> {
    let mut hosts = Vec::new();
    if brokers.is_mapping() {
        for (name, line, node) in brokers.entries()? {
            name.parse::<BrokerName>().with_context(|| format!("line {line}"))?;
            node.known_keys(&HOST_KEYS)?;
            let mut own = host(node, usual)?;
            own.broker_name.clone_from(name);
            hosts.push(own);
        }
    } else {
        for name in brokers.items() {
            let mut own = usual.clone();
            own.broker_name = value(name, "brokers", BrokerName::from_str)?.to_string();
            hosts.push(own);
        }
    }
    ensure!(!hosts.is_empty(), "line {}: brokers names no broker group", brokers.line);
    hosts.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
    hosts.dedup();
    Ok(hosts)
}

/// `usual` with the settings of `node`.
fn host(node: &Node, usual: &TopicHost) -> Result<TopicHost> {
    let mut host = usual.clone();
    host.write_queues = optional(node, "queues", number)?.or(host.write_queues);
    host.read_queues = optional(node, "read_queues", number)?.or(host.read_queues);
    host.permission = optional(node, "permission", permission)?.or(host.permission);
    let options = host.options.get_or_insert_default();
    options.local_time_ms = optional(node, "local_time", duration)?.or(options.local_time_ms);
    options.trace = optional(node, "trace", flag)?.or(options.trace);
    options.expire_unread = optional(node, "expire_unread", flag)?.or(options.expire_unread);
    options.order = optional(node, "order", flag)?.or(options.order);
    options.sys_flag = optional(node, "sys_flag", number)?.or(options.sys_flag);
    options.multi_tag = optional(node, "multi_tag", flag)?.or(options.multi_tag);
    let order_conf = optional(node, "order_conf", String::from_str)?;
    options.order_conf = order_conf.or(options.order_conf.take());
    Ok(host)
}

fn permission(text: &str) -> Result<i32, String> {
    let all = [Permission::ReadWrite, Permission::Read, Permission::Write, Permission::None];
    let found = all
        .map(i32::from)
        .into_iter()
        .find(|permission| permission_word(*permission) == text.to_lowercase());
    found.ok_or_else(|| format!("{text:?} is not read_write, read, write or none"))
}
