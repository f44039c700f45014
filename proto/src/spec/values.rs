//! The values of settings as people write them.

use crate::{
    queues::{can_read, can_write},
    topic_attributes::MIXED,
    v2::{MessageType, Permission},
};

/// The time of something that never ends.
pub const FOREVER: u64 = u64::MAX;

/// A time in the largest unit that divides it.
pub fn format_duration(ms: u64) -> String {
    const UNITS: [(&str, u64); 4] =
        [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)];
    if ms == FOREVER {
        return "forever".to_owned();
    }
    let unit = UNITS.into_iter().find(|(_, length)| ms > 0 && ms.is_multiple_of(*length));
    let (unit, length) = unit.unwrap_or(("ms", 1));
    format!("{}{unit}", ms / length)
}

/// `read_write`, `read`, `write` or `none`.
pub fn permission_word(permission: i32) -> &'static str {
    let permission = Permission::try_from(permission).unwrap_or_default();
    match (can_read(permission), can_write(permission)) {
        (true, true) => "read_write",
        (true, false) => "read",
        (false, true) => "write",
        (false, false) => "none",
    }
}

/// The names of message types, with `MIXED` for the four that it stands for.
pub fn type_names(accepts: &[i32]) -> Vec<&'static str> {
    let mut types: Vec<_> =
        accepts.iter().filter_map(|number| MessageType::try_from(*number).ok()).collect();
    types.sort();
    types.dedup();
    let is_mixed = MIXED.iter().all(|kind| types.contains(kind));
    types.retain(|kind| !(is_mixed && MIXED.contains(kind)));
    let names = types.iter().map(MessageType::as_str_name);
    is_mixed.then_some("MIXED").into_iter().chain(names).collect()
}
