//! The rules that the batch deletions of topics and consumer groups share.
//!
//! Every name is validated and authorized before the first is deleted. Each deletion is then a
//! change of its own, with its own audit record, and the first failure ends the request.

use std::{collections::HashSet, fmt::Display};

use gateway_core::status::remoting::Rejection;

/// The most names in one request.
const MAX_NAMES: usize = 10_000;

/// Parses the names in a field of the body, in their order and without repetitions.
pub(super) fn parse<T, E: Into<Rejection>>(
    field: &str,
    names: &[String],
    parse_name: impl Fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, Rejection> {
    if names.is_empty() || names.len() > MAX_NAMES {
        return Err(Rejection::invalid(format!("{field} must have 1 to {MAX_NAMES} names")));
    }

    let mut seen = HashSet::new();
    let distinct = names.iter().filter(|name| seen.insert(name.as_str()));
    distinct.map(|name| parse_name(name).map_err(Into::into)).collect()
}

/// Adds to the failure of one deletion how far the request got.
pub(super) fn stopped_at(name: &impl Display, deleted: usize, mut why: Rejection) -> Rejection {
    why.remark = format!("stopped at {name}, after {deleted} deletions: {}", why.remark);
    why
}
