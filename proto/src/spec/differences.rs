//! Compares specifications setting by setting, under the keys of `mqadmin exportSpec`.

use std::collections::{BTreeMap, BTreeSet};

use super::values::{format_duration, permission_word, type_names};
use crate::{
    admin::{GroupSpec, LaneSpec, RetryBackoff, SpecDifference, TopicHost, TopicSpec},
    units::format_size,
};

/// Values as text, by key. A setting that defers to the broker's is left out.
type Settings = BTreeMap<String, String>;

/// The settings whose values differ, sorted by key.
pub fn differences(old: &Settings, new: &Settings) -> Vec<SpecDifference> {
    let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changed = keys.into_iter().filter(|key| old.get(*key) != new.get(*key));
    changed
        .map(|key| SpecDifference {
            key: key.clone(),
            old: old.get(key).cloned(),
            new: new.get(key).cloned(),
        })
        .collect()
}

/// The settings of a complete specification.
pub fn topic_settings(spec: &TopicSpec) -> Settings {
    let mut settings = Settings::new();
    settings.insert("type".into(), type_names(&spec.accepts).join(", "));
    if spec.retention_ms() > 0 {
        settings.insert("retention".into(), format_duration(spec.retention_ms()));
    }
    if spec.retention_bytes() > 0 {
        settings.insert("retention_bytes".into(), format_size(spec.retention_bytes()));
    }
    if !spec.dedup_key().is_empty() {
        settings.insert("dedup_key".into(), spec.dedup_key().to_owned());
        settings.insert("dedup_window".into(), format_duration(spec.dedup_window_ms()));
        settings.insert("dedup_max_keys".into(), spec.dedup_max_keys().to_string());
        settings.insert("dedup_refuse_conflicts".into(), spec.dedup_refuse_conflicts().to_string());
    }
    if spec.dedup_spread() {
        settings.insert("dedup_spread".into(), true.to_string());
    }
    for (name, value) in &spec.attributes {
        settings.insert(format!("attributes.{name}"), value.clone());
    }
    for host in &spec.hosts {
        for (key, value) in host_settings(host) {
            settings
                .extend(value.map(|value| (format!("brokers.{}.{key}", host.broker_name), value)));
        }
    }
    settings
}

fn host_settings(host: &TopicHost) -> [(&'static str, Option<String>); 13] {
    let options = host.options.clone().unwrap_or_default();
    let flag = |value: Option<bool>| value.map(|value| value.to_string());
    [
        ("queues", Some(host.write_queues().to_string())),
        ("read_queues", Some(host.read_queues().to_string())),
        ("permission", Some(permission_word(host.permission()).to_owned())),
        ("local_time", options.local_time_ms.map(format_duration)),
        ("trace", flag(options.trace)),
        ("expire_unread", flag(options.expire_unread)),
        ("order", flag(options.order)),
        ("order_conf", options.order_conf),
        ("sys_flag", options.sys_flag.map(|flag| flag.to_string())),
        ("multi_tag", flag(options.multi_tag)),
        ("write_wiped", flag(options.write_wiped)),
        ("static_queues", options.static_queues.map(|queues| format!("{:?}", queues.logical_ids))),
        (
            "move_stage",
            options.migration.map(|migration| migration.stage().as_str_name().to_owned()),
        ),
    ]
}

/// The settings of a complete specification.
pub fn group_settings(spec: &GroupSpec) -> Settings {
    let plain = [
        ("enabled", spec.enabled().to_string()),
        ("ordered", spec.order().to_string()),
        ("retries", spec.max_attempts().saturating_sub(1).to_string()),
        ("backoff", spec.backoff.as_ref().map(backoff_text).unwrap_or_default()),
        ("broadcast", (!spec.broadcast_disabled()).to_string()),
        ("retry_queue", (!spec.retries_disabled()).to_string()),
        ("notify_members", (!spec.notify_disabled()).to_string()),
        ("expire_unread", spec.expire_unread().to_string()),
        ("informational", spec.informational().to_owned()),
    ];
    let of_lane = spec.lane.iter().flat_map(LaneSpec::settings);
    let given = plain.into_iter().chain(of_lane).filter(|(_, value)| !value.is_empty());
    let mut settings: Settings = given.map(|(key, value)| (key.to_owned(), value)).collect();
    for (table, values) in
        [("request_modes", &spec.request_modes), ("attributes", &spec.attributes)]
    {
        settings
            .extend(values.iter().map(|(key, value)| (format!("{table}.{key}"), value.clone())));
    }
    settings
}

fn backoff_text(backoff: &RetryBackoff) -> String {
    match backoff.exponential {
        Some(policy) => format!(
            "initial {}, max {}, multiplier {}",
            format_duration(policy.initial_ms),
            format_duration(policy.max_ms),
            policy.multiplier
        ),
        None => Vec::from_iter(backoff.steps_ms.iter().copied().map(format_duration)).join(" "),
    }
}
