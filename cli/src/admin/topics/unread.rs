//! `--expireUnread`, and the words for the fate of unread messages at a retention limit.

use proto::{
    Topic,
    admin::{QueueConfig, TopicOptions},
};

/// Follows the description of a broker's retention limit.
pub(crate) const STAY_BY_DEFAULT: &str = "unread messages stay beyond this limit, unless expire_unread is set for their topic, their consumer group or the broker";

/// Follows the description of a setting that was turned on.
pub(crate) const AFTER_GRACE: &str =
    "this takes effect after the brokers' log.retention_grace; consumerProgress counts the losses";

pub(crate) fn expires(host: &QueueConfig) -> bool {
    host.options.as_ref().is_some_and(TopicOptions::expire_unread)
}

/// The effect of a topic's limits on its unread messages.
pub(super) fn describe_topic(topic: &Topic, hosts: &[QueueConfig], size_limit: u64) -> String {
    let expiring = hosts.iter().filter(|host| expires(host));
    let expiring: Vec<_> = expiring.map(|host| host.broker_name.as_str()).collect();
    if !expiring.is_empty() {
        let only = if expiring.len() < hosts.len() {
            format!("on {}, ", expiring.join(", "))
        } else {
            String::new()
        };
        return format!(
            "{only}unread messages expire too, and are evicted at a size limit or on a full disk"
        );
    }

    let stay = if topic.is_dead_letters() {
        "dead letters stay until they are consumed, redriven or discarded"
    } else {
        "unread messages stay while a consumer group waits for them"
    };
    let at_limit =
        if size_limit > 0 { "; if they fill the size limit, sends are refused" } else { "" };
    format!("{stay}, unless the consumer group or the broker has expire_unread{at_limit}")
}

pub(crate) fn describe_group(expire_unread: bool) -> &'static str {
    if expire_unread {
        "its unread messages expire with their retention time, and are evicted at a size limit or on a full disk"
    } else {
        "its unread messages stay until it has consumed them, unless their topic or the broker has expire_unread"
    }
}

/// Describes a value of `log.expire_unread`; nothing for another key.
pub(crate) fn describe_setting(key: &str, value: Option<&str>) -> Vec<&'static str> {
    match (key, value.map(str::trim)) {
        ("log.expire_unread", Some("true")) => vec![
            "the unread messages of all topics expire with their retention time, and are evicted at a size limit or on a full disk",
            AFTER_GRACE,
        ],
        ("log.expire_unread", Some("false")) => {
            vec!["unread messages stay, unless their topic or consumer group has expire_unread"]
        }
        _ => Vec::new(),
    }
}
