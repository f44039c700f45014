//! Computes retention cut-offs from the settings and the clock.

use std::time::Duration;

use proto::{Timestamp, Topic, clock::millis};

use crate::machine::{ExpiryBounds, Retention, is_dead_letter_topic};
use crate::replica::RetentionSettings;

/// Messages expire in steps of `1 / STEP` of their retention time, at most `MAX_STEP`, so that
/// a retention of days does not cost a command every few seconds.
const STEP: u64 = 100;
const MAX_STEP: Duration = Duration::from_secs(5 * 60);
/// A topic over its size limit is trimmed to `1 / SLACK` below it.
const SLACK: u64 = 100;

/// The settings and the time of one round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) settings: RetentionSettings,
    pub(crate) now: Timestamp,
}

impl Rules {
    /// The bounds for a topic whose retention setting is `ms`; `None` if nothing expires.
    pub(crate) fn bounds(&self, topic: &Topic, ms: u64) -> Option<ExpiryBounds> {
        retention_time(&self.settings, topic, ms).map(|ms| {
            let since = self.now.0.saturating_sub(ms);
            let step = (ms / STEP).min(millis(MAX_STEP));
            ExpiryBounds {
                keep_since: Timestamp(since),
                first_before: Timestamp(since.saturating_sub(step)),
            }
        })
    }

    /// Transactions that were parked before this time expire.
    pub(super) fn parked_until(&self, topic: &Topic, ms: u64) -> Option<Timestamp> {
        retention_time(&self.settings, topic, ms).map(|ms| Timestamp(self.now.0.saturating_sub(ms)))
    }
}

/// A topic's retention time in ms; `None` is unlimited.
pub fn retention_time(settings: &RetentionSettings, topic: &Topic, ms: u64) -> Option<u64> {
    let default =
        if is_dead_letter_topic(topic) { settings.dead_letter_time } else { settings.time };
    match ms {
        0 => default.map(millis),
        Retention::FOREVER => None,
        ms => Some(ms),
    }
}

/// Bytes to evict from a topic that exceeds its size limit.
pub(crate) fn excess(kept: u64, bound: u64) -> Option<u64> {
    (kept > bound).then(|| kept - bound + bound / SLACK)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 60 * 60 * 1000;

    fn settings() -> RetentionSettings {
        RetentionSettings {
            time: Some(Duration::from_hours(72)),
            dead_letter_time: Some(Duration::from_hours(168)),
            bytes: 0,
            expires_unread: false,
        }
    }

    fn rules() -> Rules {
        Rules { settings: settings(), now: Timestamp(1000 * HOUR) }
    }

    fn topic(name: &str) -> Topic {
        name.parse().unwrap()
    }

    #[test]
    fn a_topic_keeps_what_it_says_or_what_the_broker_says() {
        let rules = rules();
        let since = |name, ms| rules.bounds(&topic(name), ms).map(|bounds| bounds.keep_since.0);
        assert_eq!(since("t", 0), Some((1000 - 72) * HOUR));
        assert_eq!(since("%DLQ%g", 0), Some((1000 - 168) * HOUR));
        assert_eq!(since("t", HOUR), Some(999 * HOUR));
        assert_eq!(since("%DLQ%g", HOUR), Some(999 * HOUR));
        assert_eq!(since("t", Retention::FOREVER), None);
        let for_ever = RetentionSettings { time: None, ..settings() };
        assert_eq!(Rules { settings: for_ever, ..rules }.bounds(&topic("t"), 0), None);
    }

    #[test]
    fn what_is_kept_long_goes_in_steps() {
        let step = |ms| {
            rules()
                .bounds(&topic("t"), ms)
                .map(|bounds| bounds.keep_since.0 - bounds.first_before.0)
        };
        assert_eq!(step(100), Some(1));
        assert_eq!(step(HOUR), Some(36_000));
        assert_eq!(step(0), Some(300_000));
    }

    #[test]
    fn a_topic_over_its_bytes_goes_a_little_below() {
        assert_eq!(excess(1000, 1000), None);
        assert_eq!(excess(1001, 1000), Some(11));
    }
}
