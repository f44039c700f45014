//! The options of consumer groups: `expire_unread`, `ignore_order`, lanes, and those that only
//! classic clients use.

use std::ops::Not;

use proto::{
    ConsumerGroup,
    admin::{GroupOptions, ListGroupOptionsRequest, PutGroupOptionsRequest},
};
use serde::Serialize;

use super::lanes::LaneSettings;
use crate::{admin::session::Session, failure::Failure};

/// The options of one group, or of all if `group` is empty.
pub(crate) async fn list(session: &Session, group: &str) -> Result<Vec<GroupOptions>, Failure> {
    let request = ListGroupOptionsRequest { group: group.to_owned() };
    Ok(session.call(request).await?.options)
}

/// The options of a group that differ from their defaults.
#[derive(Serialize)]
pub(super) struct ChangedOptions {
    #[serde(skip_serializing_if = "Option::is_none")]
    consume_broadcast_enable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    notify_consumer_ids_changed_enable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_enable: Option<bool>,
    #[serde(skip_serializing_if = "Not::not")]
    expire_unread: bool,
    #[serde(skip_serializing_if = "Not::not")]
    ignore_order: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    lane: Option<LaneSettings>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pop_topics: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pull_topics: Vec<String>,
}

impl ChangedOptions {
    pub(super) fn of(options: GroupOptions) -> Self {
        Self {
            consume_broadcast_enable: options.broadcast_disabled.then_some(false),
            notify_consumer_ids_changed_enable: options.notify_disabled.then_some(false),
            retry_enable: options.retries_disabled.then_some(false),
            expire_unread: options.expire_unread,
            ignore_order: options.ignore_order,
            lane: options.lane.map(Into::into),
            pop_topics: options.pop_topics,
            pull_topics: options.pull_topics,
        }
    }
}

/// Deletes a group, and keeps its offsets.
pub(crate) async fn delete_settings(
    session: &Session,
    group: &ConsumerGroup,
) -> Result<(), Failure> {
    let options = GroupOptions { group: group.to_string(), deleted: true, ..Default::default() };
    session.call(PutGroupOptionsRequest { options: Some(options) }).await.map(drop)
}
