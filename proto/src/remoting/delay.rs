//! Delay levels, and the delivery time that the properties of a classic message ask for.

use std::{collections::HashMap, str::FromStr, sync::LazyLock, time::Duration};

use super::{invalid_send::InvalidSend, properties};
use crate::Timestamp;

/// The properties that delay a message. The first one that is set counts.
pub const PROPERTIES: [&str; 4] = [properties::DELAY, DELAY_SEC, DELAY_MS, DELIVER_MS];
/// Those that count from the time of the send.
pub(crate) const RELATIVE: [&str; 3] = [properties::DELAY, DELAY_SEC, DELAY_MS];
const DELAY_SEC: &str = "TIMER_DELAY_SEC";
const DELAY_MS: &str = "TIMER_DELAY_MS";
const DELIVER_MS: &str = "TIMER_DELIVER_MS";

/// When a message is to be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    pub due: Timestamp,
    /// The effective level, if the message asks for one.
    pub level: Option<usize>,
}

impl Delay {
    /// The delay that these reserved properties ask for at `now`.
    ///
    /// # Errors
    /// The property that counts is not a number.
    pub fn of(
        reserved: &HashMap<String, String>,
        levels: &DelayLevels,
        now: Timestamp,
    ) -> Result<Option<Self>, InvalidSend> {
        let number = |name: &'static str| {
            let parse = |text: &String| text.parse().map_err(|_| InvalidSend::NotANumber(name));
            reserved.get(name).map(parse).transpose()
        };
        if let Some((level, delay)) = number(properties::DELAY)?.and_then(|level| levels.get(level))
        {
            return Ok(Some(Self { due: now.plus(delay), level: Some(level) }));
        }
        // A consumer forwards a message whose timer has fired.
        if reserved.contains_key(properties::TIMER_OUT_MS) {
            return Ok(None);
        }
        let timers = [(DELAY_SEC, now.0, 1000), (DELAY_MS, now.0, 1), (DELIVER_MS, 0, 1)];
        for (name, base, unit) in timers {
            if let Some(count) = number(name)? {
                let due = Timestamp(base.saturating_add_signed(count.saturating_mul(unit)));
                return Ok(Some(Self { due, level: None }));
            }
        }
        Ok(None)
    }
}

/// The delay of each level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayLevels(Vec<Duration>);

pub(super) static DEFAULT_LEVELS: LazyLock<DelayLevels> =
    LazyLock::new(|| DelayLevels::DEFAULT.parse().expect("a valid table"));

impl DelayLevels {
    /// RocketMQ's default `messageDelayLevel`.
    pub const DEFAULT: &str = "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h";

    /// The effective level and its delay. Levels count from 1, and those over the last one count as
    /// the last one.
    pub fn get(&self, level: i64) -> Option<(usize, Duration)> {
        let level = usize::try_from(level).ok()?.min(self.0.len());
        Some((level, self.0[level.checked_sub(1)?]))
    }
}

impl FromStr for DelayLevels {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const UNITS: [(char, u64); 4] = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400)];
        let delay = |word: &str| {
            let seconds = UNITS.into_iter().find_map(|(unit, seconds)| {
                Some(u64::from(word.strip_suffix(unit)?.parse::<u32>().ok()?) * seconds)
            });
            let invalid = || format!("{word:?} is not a delay: write 30s, 5m, 2h or 1d");
            seconds.map(Duration::from_secs).ok_or_else(invalid)
        };
        let delays = text.split_whitespace().map(delay).collect::<Result<Vec<_>, _>>()?;
        if delays.is_empty() {
            return Err("at least one delay is needed, as in \"1s 5s 1m\"".to_owned());
        }
        Ok(Self(delays))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_rocketmqs_syntax() {
        let levels: DelayLevels = "1s 20m  3h 1d".parse().unwrap();
        let seconds = |level| levels.get(level).map(|(level, delay)| (level, delay.as_secs()));
        let found = [-1, 0, 1, 2, 3, 4, 5].map(seconds);
        let day = Some((4, 86_400));
        let others = [(1, 1), (2, 1200), (3, 10_800)].map(Some);
        assert_eq!(found, [None, None, others[0], others[1], others[2], day, day]);
        for text in ["", " ", "5", "s", "1s,2s", "-1s", "1.5s", "100ms", "1w", "99999999999d"] {
            assert!(text.parse::<DelayLevels>().is_err(), "{text}");
        }
    }
}
