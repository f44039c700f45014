//! The flags of `updateTopic` that make a topic store each key once.

use clap::Args;
use proto::{
    admin::{Deduplication, TopicSpec},
    clock::millis,
    placement::DedupRule,
    units::parse_duration,
};
use serde::Serialize;

use super::retention::in_words;

#[derive(Debug, Default, Args)]
pub(super) struct DedupFlags {
    /// Stores each key once. The key is a message's `id`, its `keys`, or `property:NAME`; `off` ends
    /// it [default for a new topic: off].
    #[arg(long = "dedupKey", value_name = "KEY", value_parser = parse_key)]
    dedup_key: Option<String>,
    /// How long a key is remembered, such as 24h [default: 10m].
    #[arg(long = "dedupWindow", value_name = "TIME", value_parser = parse_window)]
    dedup_window_ms: Option<u64>,
    /// The most keys in the window on each broker; further sends are refused [default: 100000000].
    #[arg(long = "dedupMaxKeys", value_name = "KEYS", value_parser = clap::value_parser!(u64).range(1..))]
    dedup_max_keys: Option<u64>,
    /// Whether a known key with other content gets an error, instead of counting as a repeat
    /// [default: true].
    #[arg(long = "dedupRefuseConflicts", value_name = "BOOL")]
    dedup_refuse_conflicts: Option<bool>,
    /// Whether classic sends go to the broker that owns their key. That is faster on several brokers,
    /// but overrides a queue selector [default: false].
    #[arg(long = "dedupSpread", value_name = "BOOL")]
    dedup_spread: Option<bool>,
}

impl DedupFlags {
    pub(super) fn add_to(&self, change: &mut TopicSpec) {
        change.dedup_key.clone_from(&self.dedup_key);
        change.dedup_window_ms = self.dedup_window_ms;
        change.dedup_max_keys = self.dedup_max_keys;
        change.dedup_refuse_conflicts = self.dedup_refuse_conflicts;
        change.dedup_spread = self.dedup_spread;
    }
}

/// Empty for `off`.
pub(crate) fn parse_key(text: &str) -> Result<String, String> {
    match text {
        "off" => Ok(String::new()),
        text => DedupRule::parse(text).map(|_| text.to_owned()).map_err(|why| why.to_string()),
    }
}

pub(crate) fn parse_window(text: &str) -> Result<u64, String> {
    Some(millis(parse_duration(text)?))
        .filter(|ms| *ms > 0)
        .ok_or_else(|| "expected at least 1s".to_owned())
}

/// `None` if the topic does not deduplicate.
pub(crate) fn of_spec(spec: &TopicSpec) -> Option<Deduplication> {
    let settings = Deduplication {
        key: spec.dedup_key().to_owned(),
        window_ms: spec.dedup_window_ms(),
        max_keys: spec.dedup_max_keys(),
        refuse_conflicts: spec.dedup_refuse_conflicts,
        spread: spec.dedup_spread(),
        ..Default::default()
    };
    (!settings.key.is_empty()).then_some(settings)
}

pub(super) fn describe(settings: Option<&Deduplication>) -> String {
    let Some(settings) = settings else { return "repeated messages are stored again".to_owned() };

    let window = in_words(settings.window_ms);
    let conflicts =
        if settings.refuses_conflicts() { ", and refused with other content" } else { "" };
    format!("each key ({}) is stored once within {window}{conflicts}", settings.key)
}

/// `None` if the client library chooses the key.
pub(super) fn advice(settings: &Deduplication) -> Option<String> {
    let fate = if settings.refuses_conflicts() { "refused" } else { "acknowledged and dropped" };
    let advice = format!(
        "a key must name one event, not an order or a row: further events with that key are {fate}"
    );
    (settings.rule() != Some(DedupRule::Id)).then_some(advice)
}

#[derive(Serialize)]
pub(crate) struct DedupSettings<'a> {
    key: &'a str,
    window_ms: u64,
    max_keys: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    refuse_conflicts: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    spread: bool,
}

impl<'a> DedupSettings<'a> {
    pub(crate) fn of(settings: &'a Deduplication) -> Self {
        let Deduplication { window_ms, max_keys, spread, .. } = *settings;
        let can_conflict = settings.rule() != Some(DedupRule::Id);
        let refuse_conflicts = can_conflict.then(|| settings.refuses_conflicts());
        Self { key: &settings.key, window_ms, max_keys, refuse_conflicts, spread }
    }
}
