//! The entry of a consumer group.

use anyhow::{Context, Result, ensure};
use proto::{
    ConsumerGroup,
    admin::{ExponentialBackoff, GroupSpec, LaneSpec, RetryBackoff},
    lite::AllGroupAttributes,
    spec::{Order, StoredGroup},
};

use super::{
    is_managed_group,
    values::{duration, flag, given, number, optional, table, value},
};
use crate::{admin::metadata::rocketmq_metadata::MAX_RETRIES, yaml::Node};

const KEYS: [&str; 14] = [
    "enabled",
    "ordered",
    "retries",
    "backoff",
    "broadcast",
    "retry_queue",
    "notify_members",
    "expire_unread",
    "lane_of",
    "lane_filter",
    "lane_percent",
    "lane_fallback",
    "request_modes",
    "attributes",
];

/// The result has every setting.
pub(super) fn parse(name: &str, node: &Node) -> Result<GroupSpec> {
    name.parse::<ConsumerGroup>()?;
    ensure!(is_managed_group(name), "{name} is one of RocketMQ's own consumer groups");
    node.known_keys(&KEYS)?;
    if let Some(attributes) = node.get("attributes")? {
        attributes.known_keys(AllGroupAttributes::NAMES)?;
    }
    let disabled =
        |key| optional(node, key, flag).map(|enabled| enabled.map(|is_enabled| !is_enabled));
    let mut spec = GroupSpec {
        group: name.to_owned(),
        enabled: optional(node, "enabled", flag)?,
        max_attempts: optional(node, "retries", retries)?.map(|retries| retries + 1),
        backoff: given(node, "backoff")?.map(backoff).transpose()?,
        broadcast_disabled: disabled("broadcast")?,
        retries_disabled: disabled("retry_queue")?,
        notify_disabled: disabled("notify_members")?,
        expire_unread: optional(node, "expire_unread", flag)?,
        lane: lane(node)?,
        request_modes: table(node, "request_modes")?,
        ..Default::default()
    };
    spec.set_order(optional(node, "ordered", str::parse)?.unwrap_or(Order::ByTopic));
    spec.request_modes.values_mut().for_each(|mode| mode.make_ascii_uppercase());
    spec.attributes = table(node, "attributes")?;
    Ok(StoredGroup::new(name).changed(&spec, 1)?.spec())
}

fn lane(node: &Node) -> Result<Option<LaneSpec>> {
    let base = optional(node, "lane_of", str::parse::<ConsumerGroup>)?;
    let lane = LaneSpec {
        base: base.map(|base| base.to_string()).unwrap_or_default(),
        filter: optional(node, "lane_filter", str::parse)?,
        percent: optional(node, "lane_percent", number)?,
        fallback_ms: optional(node, "lane_fallback", duration)?,
    };

    let is_lane = lane != LaneSpec::default();
    ensure!(!is_lane || !lane.base.is_empty(), "line {}: a lane needs lane_of", node.line);
    Ok(is_lane.then_some(lane))
}

fn retries(text: &str) -> Result<u32, String> {
    let retries = Some(number(text)?).filter(|retries| *retries <= MAX_RETRIES);
    retries.ok_or_else(|| format!("must be at most {MAX_RETRIES}"))
}

/// From a list of delays, or from the parameters of an exponential backoff.
fn backoff(node: &Node) -> Result<RetryBackoff> {
    let mut backoff = RetryBackoff::default();
    if !node.is_mapping() {
        let steps = node.items().iter().map(|step| value(step, "backoff", duration));
        backoff.steps_ms = steps.collect::<Result<_>>()?;
        ensure!(!backoff.steps_ms.is_empty(), "line {}: backoff has no step", node.line);
        return Ok(backoff);
    }
    node.known_keys(&["initial", "max", "multiplier"])?;
    let missing = || format!("line {}: backoff needs initial, max and multiplier", node.line);
    backoff.exponential = Some(ExponentialBackoff {
        initial_ms: optional(node, "initial", duration)?.with_context(missing)?,
        max_ms: optional(node, "max", duration)?.with_context(missing)?,
        multiplier: optional(node, "multiplier", number)?.with_context(missing)?,
    });
    Ok(backoff)
}
