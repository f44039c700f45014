//! Retention limits in words, and the warning before a change that deletes unread messages. That
//! happens only in a topic without consumer groups, and through `expire_unread`.

use std::collections::BTreeMap;

use anyhow::Result;
use proto::{
    admin::{PreviewRetentionRequest, Retention},
    clock::millis,
    units::{display_size, parse_duration, parse_millis, parse_size},
};

use crate::{
    admin::{session::Session, ui::confirmation::Confirmation},
    terminal,
};

/// The retention time of messages that never expire.
pub(super) const FOREVER: u64 = u64::MAX;
/// Maximum number of topics that a warning names.
const TOPICS_SHOWN: usize = 5;

/// Parses `--retentionMs`.
pub(super) fn parse_time(text: &str) -> Result<u64, String> {
    if text == "forever" { Ok(FOREVER) } else { parse_millis(text) }
}

/// A duration in the largest unit that divides it. Spelled out, so that a wrong unit is noticed.
pub(crate) fn in_words(ms: u64) -> String {
    let units = [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1000)];
    let unit = units.into_iter().find(|(_, length)| ms.is_multiple_of(*length));
    let (unit, length) = unit.unwrap_or(("millisecond", 1));
    format!("{} {unit}{}", ms / length, if ms == length { "" } else { "s" })
}

/// Describes a topic's limits.
pub(crate) fn describe(topic: &str, ms: u64, bytes: u64) -> String {
    let is_dead_letters = topic.parse::<proto::Topic>().is_ok_and(|topic| topic.is_dead_letters());
    let time = match ms {
        0 if is_dead_letters => "the brokers' log.dead_letter_retention_time".to_owned(),
        0 => "the brokers' log.retention_time".to_owned(),
        FOREVER => "ever".to_owned(),
        ms => in_words(ms),
    };
    match bytes {
        0 => format!("messages are kept for {time}"),
        _ => format!("messages are kept for {time}, up to {} on each broker", display_size(bytes)),
    }
}

/// Describes `lite.topic.expiration`.
pub(crate) fn describe_lite(expiration_s: u32) -> String {
    match u64::from(expiration_s) * 1000 {
        0 => "lite topics are kept as long as their messages".to_owned(),
        ms => format!("lite topics are deleted when idle for {}", in_words(ms)),
    }
}

/// Describes a broker setting; `None` if it is no retention limit, or the value is invalid.
pub(crate) fn describe_setting(key: &str, value: Option<&str>) -> Option<String> {
    let time = || match value.map(parse_duration).transpose().ok()? {
        None => Some("the time that each node was started with".to_owned()),
        Some(time) if time.is_zero() => Some("ever".to_owned()),
        Some(time) => Some(in_words(millis(time))),
    };
    Some(match key {
        "log.retention_time" => format!("by default, messages are kept for {}", time()?),
        "log.dead_letter_retention_time" => {
            format!("consumed and redriven dead letters are kept for {}", time()?)
        }
        "log.retention_bytes" => match value.map(parse_size::<u64>).transpose().ok()? {
            None => "the log has the size limit that each node was started with".to_owned(),
            Some(0) => "the log has no size limit".to_owned(),
            Some(bytes) => format!("the log is limited to {}", display_size(bytes)),
        },
        _ => return None,
    })
}

/// The effect of new limits on the stored messages.
#[derive(Default)]
pub(crate) struct Preview {
    unread: BTreeMap<String, u64>,
    is_estimate: bool,
    grace_ms: Option<u64>,
    /// Why the counts are incomplete. That must not block a change, which may be the undo.
    failure: Option<String>,
}

impl Preview {
    pub(crate) async fn of(session: &Session, requests: Vec<PreviewRetentionRequest>) -> Self {
        let mut all = Self::default();
        for request in requests {
            all.failure = match session.partial(request).await {
                Ok(part) => {
                    for (topic, count) in part.unread {
                        *all.unread.entry(topic).or_default() += count;
                    }
                    all.is_estimate |= part.is_estimate;
                    all.grace_ms = all.grace_ms.into_iter().chain([part.grace_ms]).min();
                    part.error.map(|error| error.message)
                }
                Err(failure) => Some(failure.reason().to_owned()),
            };
            if all.failure.is_some() {
                break;
            }
        }
        all
    }

    /// The command that keeps a topic's unread messages. It restores the previous limits, unless
    /// those would delete some too, as after two mistakes in a row.
    pub(super) async fn undo(&self, session: &Session, previous: Retention) -> String {
        let Retention { topic, mut ms, mut bytes, .. } = previous;
        if !self.unread.is_empty() {
            let request = PreviewRetentionRequest {
                topic: topic.clone(),
                ms: Some(ms),
                bytes: Some(bytes),
                ..Default::default()
            };
            let restored = Self::of(session, vec![request]).await;
            let ends_in_grace = ms > 0 && Some(ms) <= self.grace_ms;
            if ends_in_grace || !restored.unread.is_empty() || restored.failure.is_some() {
                ms = FOREVER;
                bytes = 0;
            }
        }
        let time = if ms == FOREVER { "forever".to_owned() } else { ms.to_string() };
        format!("updateTopic -t {topic} --retentionMs {time} --retentionBytes {bytes}")
    }

    /// Warns if unread messages may be deleted, and returns whether it did. `limits` describes the
    /// change, and `undo` is the command that reverts it.
    pub(crate) fn warn(&self, limits: &str, undo: &str) -> bool {
        let total: u64 = self.unread.values().sum();
        if let Some(why) = &self.failure {
            let found = if total > 0 { format!(" ({total} so far)") } else { String::new() };
            terminal::warn(&format!(
                "{limits}: failed to count the unread messages that will expire{found}: {why}"
            ));
        } else if total > 0 {
            let about = if self.is_estimate { "about " } else { "" };
            let names: Vec<_> = self.unread.keys().take(TOPICS_SHOWN).map(String::as_str).collect();
            let topics = match self.unread.len() - names.len() {
                0 => names.join(", "),
                more => format!("{} and {more} more", names.join(", ")),
            };
            let when = match self.grace_ms {
                None | Some(0) => "at once: log.retention_grace is 0".to_owned(),
                Some(ms) => format!("in {}; to keep them, run {undo} before then", in_words(ms)),
            };
            terminal::warn(&format!(
                "{limits}: {about}{total} unread messages of {topics}, which no consumer group waits for, will expire {when}"
            ));
        }
        total > 0 || self.failure.is_some()
    }

    /// The loss that a dry run reports; `None` if no unread message would expire.
    pub(super) fn forecast(&self) -> Option<String> {
        if let Some(why) = &self.failure {
            return Some(format!("failed to count the unread messages that would expire: {why}"));
        }

        let total: u64 = self.unread.values().sum();
        let about = if self.is_estimate { "about " } else { "" };
        (total > 0).then(|| format!("{about}{total} unread messages would expire"))
    }

    /// Like [`Self::warn`], and then asks at a terminal.
    pub(crate) fn confirm(&self, limits: &str, undo: &str, ask: &Confirmation) -> Result<()> {
        if self.warn(limits, undo) { ask.get_at_terminal("change the retention") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_spelled_out() {
        assert!(describe("%DLQ%g", 0, 0).ends_with("log.dead_letter_retention_time"));
        assert_eq!(describe("t", 1500, 0), "messages are kept for 1500 milliseconds");
        assert_eq!(describe("t", 3_600_000, 0), "messages are kept for 1 hour");
        assert_eq!(
            describe("t", FOREVER, 9),
            "messages are kept for ever, up to 9 B on each broker"
        );
        let letters = describe_setting("log.dead_letter_retention_time", Some("72m"));
        assert_eq!(letters.unwrap(), "consumed and redriven dead letters are kept for 72 minutes");
        assert_eq!(describe_setting("max_delay", Some("72m")), None);
    }
}
