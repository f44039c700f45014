//! The change that leads from one specification to another.

use super::group::StoredGroup;
use crate::{admin::GroupSpec, lite::AttributeMap};

/// The change from `old` to `new`, which has every setting. It names only those that differ.
pub fn group_change(old: Option<&GroupSpec>, new: &GroupSpec) -> GroupSpec {
    let defaults = StoredGroup::new(&new.group).spec();
    let before = old.unwrap_or(&defaults);
    let changed = |old: Option<bool>, new: Option<bool>| new.filter(|_| new != old);
    let mut change = GroupSpec { group: new.group.clone(), ..GroupSpec::default() };
    if old.is_none()
        || (before.fifo, before.max_attempts) != (new.fifo, new.max_attempts)
        || before.backoff != new.backoff
    {
        change.fifo = new.fifo;
        change.max_attempts = new.max_attempts;
        change.backoff.clone_from(&new.backoff);
    }
    change.enabled = changed(before.enabled, new.enabled);
    change.broadcast_disabled = changed(before.broadcast_disabled, new.broadcast_disabled);
    change.retries_disabled = changed(before.retries_disabled, new.retries_disabled);
    change.notify_disabled = changed(before.notify_disabled, new.notify_disabled);
    change.expire_unread = changed(before.expire_unread, new.expire_unread);
    change.ignore_order = changed(before.ignore_order, new.ignore_order);
    if before.lane != new.lane {
        // A lane without a base is refused, so the removal of a lane's settings is not dropped.
        change.lane = Some(new.lane.clone().unwrap_or_default());
    }
    change.request_modes = table_change(&before.request_modes, &new.request_modes);
    change.attributes = table_change(&before.attributes, &new.attributes);
    change
}

/// The same for attributes or request modes. In a change, an empty value restores the default.
pub fn table_change(old: &AttributeMap, new: &AttributeMap) -> AttributeMap {
    let removed = old.keys().map(|key| (key.clone(), String::new()));
    let mut change: AttributeMap = removed.chain(new.clone()).collect();
    change.retain(|key, value| old.get(key) != Some(value));
    change
}
