//! The options of consumer groups: `expire_unread`, `ignore_order`, and those that only classic clients use.

use proto::{
    ConsumerGroup,
    admin::{GroupOptions, ListGroupOptionsRequest, PutGroupOptionsRequest},
};

use serde_json::Value;

use crate::{admin::session::Session, failure::Failure};

/// The options of one group, or of all if `group` is empty.
pub(crate) async fn list(session: &Session, group: &str) -> Result<Vec<GroupOptions>, Failure> {
    let request = ListGroupOptionsRequest { group: group.to_owned() };
    let listed = session.partial(request);
    let listed = listed.await?;
    Failure::of(listed.error)?;
    Ok(listed.options)
}

/// Adds the options that differ from their defaults to the settings of a group.
pub(crate) fn add_to_json(options: &GroupOptions, settings: &mut Value) {
    for (key, is_disabled) in [
        ("consume_broadcast_enable", options.broadcast_disabled),
        ("notify_consumer_ids_changed_enable", options.notify_disabled),
        ("retry_enable", options.retries_disabled),
    ] {
        if is_disabled {
            settings[key] = false.into();
        }
    }
    for (key, is_set) in
        [("expire_unread", options.expire_unread), ("ignore_order", options.ignore_order)]
    {
        if is_set {
            settings[key] = true.into();
        }
    }
    for (key, topics) in
        [("pop_topics", &options.pop_topics), ("pull_topics", &options.pull_topics)]
    {
        if !topics.is_empty() {
            settings[key] = topics.clone().into();
        }
    }
}

/// Deletes a group, and keeps its offsets.
pub(crate) async fn delete_settings(
    session: &Session,
    group: &ConsumerGroup,
) -> Result<(), Failure> {
    let options = GroupOptions { group: group.to_string(), deleted: true, ..Default::default() };
    let request = PutGroupOptionsRequest { options: Some(options) };
    let response = session.partial(request).await?;
    Failure::of(response.error)
}
