//! Parses the values of single keys. An error names the line and the key.

use std::{fmt::Display, str::FromStr};

use anyhow::{Result, anyhow};
use proto::{
    clock::millis,
    lite::AttributeMap,
    spec::FOREVER,
    units::{parse_duration, parse_size},
};

use crate::yaml::Node;

pub(super) fn value<T, E: Display>(
    node: &Node,
    key: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<T> {
    parse(node.text()?).map_err(|why| anyhow!("line {}: {key}: {why}", node.line))
}

/// `None` if the key is missing. A key without a value is an error, since a template's variable may
/// have been empty.
pub(super) fn optional<T, E: Display>(
    parent: &Node,
    key: &str,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>> {
    given(parent, key)?.map(|node| value(node, key, parse)).transpose()
}

/// Like [`optional`], for a list or a mapping.
pub(super) fn given<'a>(parent: &'a Node, key: &str) -> Result<Option<&'a Node>> {
    match parent.entries()?.iter().find(|(name, ..)| name == key) {
        Some((_, line, node)) if node.is_null() => Err(anyhow!("line {line}: {key} has no value")),
        found => Ok(found.map(|(.., node)| node)),
    }
}

/// The pairs of a mapping; none if the key is missing.
pub(super) fn table(parent: &Node, key: &str) -> Result<AttributeMap> {
    let Some(table) = parent.get(key)? else { return Ok(AttributeMap::new()) };
    let pair = |(name, _, _): &(String, usize, Node)| {
        let text = optional(table, name, String::from_str)?;
        Ok((name.clone(), text.unwrap_or_default()))
    };
    table.entries()?.iter().map(pair).collect()
}

pub(super) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text:?} is not a whole number, or is out of range"))
}

pub(super) fn size(text: &str) -> Result<u64, String> {
    parse_size(text)
}

pub(super) fn flag(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Ok(true),
        "false" | "no" | "off" => Ok(false),
        _ => Err(format!("{text:?} is neither true nor false")),
    }
}

/// In milliseconds. A number needs its unit.
pub(super) fn duration(text: &str) -> Result<u64, String> {
    if text == "forever" {
        return Ok(FOREVER);
    }
    match parse_duration(text)? {
        time if time.subsec_nanos().is_multiple_of(1_000_000) => Ok(millis(time)),
        _ => Err(format!("{text:?} is not a whole number of milliseconds")),
    }
}
