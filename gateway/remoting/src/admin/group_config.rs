//! RocketMQ's `SubscriptionGroupConfig`, to and from our settings of a consumer group. No I/O.

use std::collections::BTreeMap;

use gateway_core::status::remoting::Rejection;
use proto::{
    ConsumerGroup,
    admin::{ExponentialBackoff, GroupConfig, GroupOptions, GroupSpec, RetryBackoff},
    lite::AttributeMap,
    spec::attribute_changes,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// RocketMQ's default number of retries.
const RETRIES: u32 = 16;
/// The default of `ExponentialRetryPolicy`.
const EXPONENTIAL: ExponentialBackoff =
    ExponentialBackoff { initial_ms: 5000, max_ms: 7_200_000, multiplier: 2 };
/// The size of an event queue that does not exist here. It is only stored.
const MAX_EVENTS: &str = "lite.sub.client.max.event.cnt";

/// The fields that RocketMQ only stores, or that choose a replica to pull from, with their defaults.
fn informational() -> [(&'static str, Value); 6] {
    [
        ("consumeFromMinEnable", json!(true)),
        ("brokerId", json!(0)),
        ("whichBrokerWhenConsumeSlowly", json!(1)),
        ("groupSysFlag", json!(0)),
        ("consumeTimeoutMinute", json!(15)),
        ("subscriptionDataSet", Value::Null),
    ]
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SubscriptionGroupConfig {
    group_name: String,
    consume_enable: Option<bool>,
    consume_broadcast_enable: Option<bool>,
    consume_message_orderly: Option<bool>,
    notify_consumer_ids_changed_enable: Option<bool>,
    retry_queue_nums: Option<i32>,
    retry_max_times: Option<i32>,
    group_retry_policy: Option<RetryPolicy>,
    attributes: Option<BTreeMap<String, String>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RetryPolicy {
    r#type: Option<String>,
    exponential_retry_policy: Option<Exponential>,
    customized_retry_policy: Option<Customized>,
}

#[derive(Deserialize)]
struct Exponential {
    initial: Option<u64>,
    max: Option<u64>,
    multiplier: Option<u32>,
}

#[derive(Deserialize)]
struct Customized {
    next: Option<Vec<u64>>,
}

impl SubscriptionGroupConfig {
    /// The lenient parser cannot match the keys of a struct that keeps unknown ones, so capitalized
    /// keys are changed here.
    pub(super) fn from_members(members: Map<String, Value>) -> Result<Self, Rejection> {
        let in_camel_case = |(mut key, value): (String, Value)| {
            if let Some(first) = key.get_mut(..1) {
                first.make_ascii_lowercase();
            }
            (key, value)
        };
        let body = Value::Object(members.into_iter().map(in_camel_case).collect()).to_string();
        proto::remoting::json::parse(body.as_bytes())
            .map_err(|error| Rejection::invalid(format!("the body is invalid: {error}")))
    }

    pub(super) fn group(&self) -> &str {
        &self.group_name
    }

    /// As in RocketMQ, it replaces all fields, and edits the attributes. It never ends the order.
    pub(super) fn parse(mut self, before: &GroupSpec) -> Result<GroupSpec, Rejection> {
        let group = self.group_name.parse::<ConsumerGroup>()?.to_string();
        let retries = self.retry_max_times.map_or(Ok(RETRIES), u32::try_from);
        let retries =
            retries.map_err(|_| Rejection::invalid("retryMaxTimes must not be negative"))?;
        let retry_queues = self.retry_queue_nums.unwrap_or(1);
        if retry_queues > 1 {
            return Err(Rejection::invalid(format!(
                "retryQueueNums={retry_queues} is not supported: a retry topic has one queue on each broker"
            )));
        }

        let mut change = GroupSpec {
            group,
            // Tools send `false` also if their user has not named it.
            fifo: Some(self.consume_message_orderly == Some(true) || before.fifo()),
            max_attempts: Some(retries + 1),
            backoff: Some(
                self.group_retry_policy.map_or(Ok(Default::default()), RetryPolicy::backoff)?,
            ),
            ..Default::default()
        };

        let mut stored = Map::new();
        for (name, default) in informational() {
            let value =
                self.rest.remove(name).filter(|value| !value.is_null() && *value != default);
            stored.extend(value.map(|value| (name.to_owned(), value)));
        }
        let mut max_events = stored_fields(before.informational()).remove(MAX_EVENTS);
        let mut attributes = super::attributes::changes(self.attributes);
        attributes.retain(|change| match change[1..].strip_prefix(MAX_EVENTS) {
            Some(rest) if rest.is_empty() || rest.starts_with('=') => {
                max_events = rest.strip_prefix('=').map(Value::from);
                false
            }
            Some(_) | None => true,
        });
        stored.extend(max_events.map(|value| (MAX_EVENTS.to_owned(), value)));

        change.attributes = attribute_changes(&attributes).map_err(Rejection::invalid)?;

        // These are named only if they change: the switch needs a further permission, and a part that
        // is named gets a new version.
        let changed = |new: bool, old: bool| (new != old).then_some(new);
        change.enabled = changed(self.consume_enable != Some(false), before.enabled());
        change.broadcast_disabled =
            changed(self.consume_broadcast_enable == Some(false), before.broadcast_disabled());
        change.notify_disabled = changed(
            self.notify_consumer_ids_changed_enable == Some(false),
            before.notify_disabled(),
        );
        change.retries_disabled = changed(retry_queues <= 0, before.retries_disabled());
        let text =
            if stored.is_empty() { String::new() } else { Value::Object(stored).to_string() };
        change.informational = Some(text).filter(|text| text != before.informational());
        Ok(change)
    }
}

impl RetryPolicy {
    /// A type without its parameters is the default policy.
    fn backoff(self) -> Result<RetryBackoff, Rejection> {
        let mut backoff = RetryBackoff::default();
        match self.r#type.as_deref().unwrap_or("CUSTOMIZED") {
            "CUSTOMIZED" => match self.customized_retry_policy.and_then(|policy| policy.next) {
                Some(next) if next.is_empty() => {
                    return Err(Rejection::invalid("groupRetryPolicy must have a step"));
                }
                next => backoff.steps_ms = next.unwrap_or_default(),
            },
            "EXPONENTIAL" => {
                backoff.exponential =
                    self.exponential_retry_policy.map(|policy| ExponentialBackoff {
                        initial_ms: policy.initial.unwrap_or(EXPONENTIAL.initial_ms),
                        max_ms: policy.max.unwrap_or(EXPONENTIAL.max_ms),
                        multiplier: policy.multiplier.unwrap_or(EXPONENTIAL.multiplier),
                    });
            }
            other => {
                return Err(Rejection::invalid(format!(
                    "groupRetryPolicy has the unknown type {other}; expected CUSTOMIZED or EXPONENTIAL"
                )));
            }
        }
        Ok(backoff)
    }
}

fn stored_fields(informational: &str) -> Map<String, Value> {
    serde_json::from_str(informational).unwrap_or_default()
}

pub(super) fn to_json(
    config: &GroupConfig,
    options: &GroupOptions,
    attributes: &AttributeMap,
) -> Value {
    let policy = match config.exponential_backoff {
        Some(ExponentialBackoff { initial_ms, max_ms, multiplier }) => json!({
            "type": "EXPONENTIAL",
            "exponentialRetryPolicy": { "initial": initial_ms, "max": max_ms, "multiplier": multiplier },
        }),
        None => {
            json!({ "type": "CUSTOMIZED", "customizedRetryPolicy": { "next": config.backoff_ms } })
        }
    };
    let mut json = json!({
        "groupName": config.group,
        "consumeEnable": !config.disabled,
        "consumeBroadcastEnable": !options.broadcast_disabled,
        "consumeMessageOrderly": config.fifo,
        "notifyConsumerIdsChangedEnable": !options.notify_disabled,
        "retryQueueNums": u32::from(!options.retries_disabled),
        "retryMaxTimes": config.max_attempts.saturating_sub(1),
        "groupRetryPolicy": policy,
        "attributes": attributes,
    });
    let mut stored = stored_fields(&options.informational);
    for (name, default) in informational() {
        match stored.remove(name).unwrap_or(default) {
            Value::Null => {}
            value => json[name] = value,
        }
    }
    if let Some(value) = stored.remove(MAX_EVENTS) {
        json["attributes"][MAX_EVENTS] = value;
    }
    json
}
