//! The settings of consumer groups.

use std::collections::BTreeMap;

use proto::admin::{
    ChangeRequest, GroupConfig, LimitedKind, ListGroupsRequest, PutGroupRequest, SwitchGroup,
    change_request::Change,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{admin, data_version};
use crate::{
    remoting::call::{Call, Outcome, json, success},
    status::remoting::{Rejection, SUBSCRIPTION_GROUP_NOT_EXIST},
};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Settings {
    group_name: String,
    consume_enable: Option<bool>,
    consume_message_orderly: Option<bool>,
    retry_max_times: Option<u32>,
    /// `+name` with its value, or `-name`.
    attributes: Option<BTreeMap<String, String>>,
}

/// RocketMQ's default number of retries.
const RETRIES: u32 = 16;

/// Creates or updates a consumer group in every broker group of the cluster. Its backoff is kept.
pub(in crate::remoting) async fn put(call: &mut Call) -> Outcome {
    let settings: Settings = call.body()?;
    let group = settings.group_name;
    let before = list(call).await?.into_iter().find(|it| it.group == group).unwrap_or_default();
    let config = GroupConfig {
        group: group.clone(),
        fifo: settings.consume_message_orderly.unwrap_or_default(),
        max_attempts: settings.retry_max_times.unwrap_or(RETRIES).saturating_add(1),
        backoff_ms: before.backoff_ms,
        exponential_backoff: before.exponential_backoff,
        ..GroupConfig::default()
    };
    admin!(call, admin.put_group, PutGroupRequest { config: Some(config) });
    let changes =
        settings.attributes.into_iter().flatten().map(|(name, value)| {
            if name.starts_with('+') { format!("{name}={value}") } else { name }
        });
    super::attributes::edit(call, LimitedKind::Group, group.clone(), changes.collect()).await?;
    let enabled = settings.consume_enable.unwrap_or(true);
    if enabled == before.disabled {
        let switch = Change::SwitchGroup(SwitchGroup { group, enabled, version: 0 });
        admin!(call, admin.change, ChangeRequest { change: Some(switch) });
    }
    Ok(success())
}

/// Deletes a consumer group and its offsets in every broker group of the cluster.
pub(in crate::remoting) async fn delete(call: &mut Call) -> Outcome {
    admin!(
        call,
        admin.change,
        ChangeRequest { change: Some(Change::DeleteGroup(call.required("groupName")?)) }
    );
    Ok(success())
}

pub(in crate::remoting) async fn all_configs(call: &mut Call) -> Outcome {
    let groups = list(call).await?;
    let table: BTreeMap<_, _> = groups.iter().map(|it| (&it.group, group_config(it))).collect();
    Ok(json(
        &json!({ "subscriptionGroupTable": table, "forbiddenTable": {}, "dataVersion": data_version() }),
    ))
}

pub(in crate::remoting) async fn config(call: &mut Call) -> Outcome {
    let groups = list(call).await?;
    let found = groups.iter().find(|it| it.group == call.text("group"));
    Ok(json(&group_config(
        found.ok_or_else(|| {
            Rejection::new(SUBSCRIPTION_GROUP_NOT_EXIST, "no such consumer group")
        })?,
    )))
}

pub(super) async fn list(call: &mut Call) -> Result<Vec<GroupConfig>, Rejection> {
    Ok(admin!(call, admin.list_groups, ListGroupsRequest {}).groups)
}

fn group_config(config: &GroupConfig) -> Value {
    json!({
        "groupName": config.group,
        "consumeEnable": !config.disabled,
        "consumeMessageOrderly": config.fifo,
        "retryMaxTimes": config.max_attempts.saturating_sub(1),
    })
}
