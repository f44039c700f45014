//! Topics, consumer groups, quotas and users as the entries of a file. No I/O.
//!
//! An entry has its defaults too, so that a difference can show both values. An export leaves them
//! out.

use std::collections::BTreeMap;

use proto::{
    admin::{GroupSpec, LimitedKind, Quota, SpecDifference, TopicHost, TopicSpec},
    placement::DEFAULT_MAX_KEYS,
    spec::{self, Order, StoredGroup, format_duration, permission_word, type_names},
    units::format_size,
    users::{Account, Policy},
};
use serde_json::{Map, Value};

use crate::admin::session::specs::DEFAULT_QUEUES;

pub(super) type Entry = Map<String, Value>;

/// The keys of the `quotas` section.
pub(super) const QUOTA_KINDS: [(&str, LimitedKind); 4] = [
    ("topics", LimitedKind::Topic),
    ("consumer_groups", LimitedKind::Group),
    ("clients", LimitedKind::Client),
    ("users", LimitedKind::User),
];

fn entry<const N: usize>(fields: [(&str, Option<Value>); N]) -> Entry {
    fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// `None` for an empty map. Numbers and switches are written without quotation marks.
fn table<'a>(values: impl IntoIterator<Item = (&'a String, &'a String)>) -> Option<Value> {
    let typed = |text: &String| match text.parse::<Value>() {
        Ok(value) if (value.is_u64() || value.is_boolean()) && text.trim() == text => value,
        _ => text.as_str().into(),
    };
    let table: Entry = values.into_iter().map(|(key, value)| (key.clone(), typed(value))).collect();
    (!table.is_empty()).then_some(table.into())
}

fn size(bytes: u64) -> Value {
    let text = format_size(bytes);
    text.parse::<u64>().map_or(text.into(), Value::from)
}

/// `all_brokers` are the broker groups of the cluster, sorted.
pub(super) fn topic(spec: &TopicSpec, all_brokers: &[String]) -> Entry {
    let types = type_names(&spec.accepts);
    let mut topic = entry([
        ("type", Some(if let [only] = types[..] { only.into() } else { types.into() })),
        (
            "retention",
            (spec.retention_ms() > 0).then(|| format_duration(spec.retention_ms()).into()),
        ),
        ("retention_bytes", (spec.retention_bytes() > 0).then(|| size(spec.retention_bytes()))),
        ("attributes", table(&spec.attributes)),
    ]);
    if !spec.dedup_key().is_empty() {
        topic.extend(deduplication(spec));
        topic.insert("dedup_key".into(), spec.dedup_key().into());
    }
    let hosts: BTreeMap<_, _> =
        spec.hosts.iter().map(|entry| (entry.broker_name.as_str(), host(entry))).collect();
    match hosts.values().next() {
        Some(first) if hosts.values().all(|other| other == first) => {
            topic.extend(first.clone());
            if !hosts.keys().copied().eq(all_brokers) {
                topic.insert("brokers".into(), hosts.keys().copied().collect());
            }
        }
        _ => drop(topic.insert("brokers".into(), Value::from_iter(hosts))),
    }
    topic
}

fn deduplication(spec: &TopicSpec) -> Entry {
    let max_keys = spec.dedup_max_keys();
    let drops_conflicts = !spec.dedup_refuse_conflicts() && spec.dedup_key() != "id";
    entry([
        ("dedup_window", Some(format_duration(spec.dedup_window_ms()).into())),
        ("dedup_max_keys", (max_keys != DEFAULT_MAX_KEYS).then(|| max_keys.into())),
        ("dedup_refuse_conflicts", drops_conflicts.then(|| false.into())),
        ("dedup_spread", spec.dedup_spread().then(|| true.into())),
    ])
}

pub(super) fn host(host: &TopicHost) -> Entry {
    let options = host.options.clone().unwrap_or_default();
    let read_queues = Some(host.read_queues()).filter(|read| *read != host.write_queues().max(1));
    let local_time = options.local_time_ms.filter(|ms| *ms > 0);
    entry([
        ("queues", Some(host.write_queues().into())),
        ("read_queues", read_queues.map(Value::from)),
        ("permission", Some(permission_word(host.permission()).into())),
        ("local_time", local_time.map(|ms| format_duration(ms).into())),
        ("trace", options.trace().then_some(true.into())),
        ("expire_unread", options.expire_unread().then_some(true.into())),
        ("order", options.order().then_some(true.into())),
        ("sys_flag", options.sys_flag.filter(|flag| *flag > 0).map(Value::from)),
        ("multi_tag", options.multi_tag().then_some(true.into())),
        ("order_conf", options.order_conf.filter(|text| !text.is_empty()).map(Value::from)),
    ])
}

pub(super) fn topic_defaults() -> Entry {
    entry([
        ("type", Some("NORMAL".into())),
        ("queues", Some(DEFAULT_QUEUES.into())),
        ("permission", Some("read_write".into())),
    ])
}

pub(super) fn group(spec: &GroupSpec) -> Entry {
    let backoff = spec.backoff.clone().unwrap_or_default();
    let backoff = match backoff.exponential {
        Some(policy) => Value::from(entry([
            ("initial", Some(format_duration(policy.initial_ms).into())),
            ("max", Some(format_duration(policy.max_ms).into())),
            ("multiplier", Some(policy.multiplier.into())),
        ])),
        None => backoff.steps_ms.into_iter().map(format_duration).collect(),
    };
    let lane = spec.lane.as_ref();
    let order = if spec.order() == Order::ByTopic { "auto".into() } else { spec.fifo().into() };
    entry([
        ("enabled", Some(spec.enabled().into())),
        ("ordered", Some(order)),
        ("retries", Some(spec.max_attempts().saturating_sub(1).into())),
        ("backoff", Some(backoff)),
        ("broadcast", Some((!spec.broadcast_disabled()).into())),
        ("retry_queue", Some((!spec.retries_disabled()).into())),
        ("notify_members", Some((!spec.notify_disabled()).into())),
        ("expire_unread", Some(spec.expire_unread().into())),
        ("lane_of", lane.map(|lane| lane.base.clone().into())),
        ("lane_filter", lane.and_then(|lane| lane.filter.clone()).map(Into::into)),
        ("lane_percent", lane.and_then(|lane| lane.percent).map(Into::into)),
        ("lane_fallback", lane.map(|lane| format_duration(lane.fallback_ms()).into())),
        ("request_modes", table(&spec.request_modes)),
        ("attributes", table(&spec.attributes)),
    ])
}

pub(super) fn group_defaults() -> Entry {
    group(&StoredGroup::new("").spec())
}

pub(super) fn quota(quota: &Quota) -> Entry {
    let Quota { messages_per_second: messages, bytes_per_second: bytes, .. } = *quota;
    entry([
        ("messages_per_second", (messages > 0).then(|| messages.into())),
        ("bytes_per_second", (bytes > 0).then(|| size(bytes))),
    ])
}

pub(super) fn user(account: &Account) -> Entry {
    let policy = |policy: &Policy| {
        entry([
            ("resource", Some(policy.resource.clone().into())),
            ("actions", Some(policy.actions.clone().into())),
            (
                "source_ips",
                (!policy.source_ips.is_empty()).then(|| policy.source_ips.clone().into()),
            ),
            ("decision", policy.deny.then(|| "Deny".into())),
        ])
    };
    let mut policies = account.policies.clone();
    policies.sort_by_key(|policy| (policy.resource.clone(), policy.deny, policy.actions.clone()));
    entry([
        ("super_user", account.super_user.then_some(true.into())),
        ("disabled", account.disabled.then_some(true.into())),
        ("policies", (!policies.is_empty()).then(|| policies.iter().map(policy).collect())),
    ])
}

/// Also removes them from the entries of a topic's broker groups.
pub(super) fn without_defaults(mut entry: Entry, defaults: &Entry) -> Entry {
    entry.retain(|key, value| defaults.get(key) != Some(value));
    let hosts = entry.get_mut("brokers").and_then(Value::as_object_mut);
    for host in hosts.into_iter().flat_map(Map::values_mut).filter_map(Value::as_object_mut) {
        host.retain(|key, value| defaults.get(key) != Some(value));
    }
    entry
}

/// The settings whose values differ, with dotted keys.
pub(super) fn differences(old: &Entry, new: &Entry) -> Vec<SpecDifference> {
    let settings = |entry| {
        let mut settings = BTreeMap::new();
        flatten("", entry, &mut settings);
        settings
    };
    spec::differences(&settings(old), &settings(new))
}

fn flatten(prefix: &str, entry: &Entry, settings: &mut BTreeMap<String, String>) {
    for (key, value) in entry {
        match value {
            Value::Object(inner) => flatten(&format!("{prefix}{key}."), inner, settings),
            Value::Array(policies) if prefix.is_empty() && key == "policies" => {
                for policy in policies {
                    let decision = policy["decision"].as_str().unwrap_or("Allow");
                    let sources =
                        policy.get("source_ips").map(|ips| format!(" from {}", text(ips)));
                    let rule = text(&policy["actions"]) + &sources.unwrap_or_default();
                    let key = format!("{decision} on {}", text(&policy["resource"]));
                    let rules = settings.entry(key).or_default();
                    *rules = if rules.is_empty() { rule } else { format!("{rules}; {rule}") };
                }
            }
            value => drop(settings.insert(format!("{prefix}{key}"), text(value))),
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}
