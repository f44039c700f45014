//! The settings that decide when a message is deleted, and which of two values deletes sooner.
//!
//! No replica acts on its own values of them: see `operations/retention/agreement.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use humantime_serde::re::humantime::format_duration;
use proto::clock::millis;
use proto::units::{format_size, parse_duration, parse_size};

use super::Config;

/// A value for each limit that is known.
pub(crate) type LimitValues = BTreeMap<DeletionLimit, u64>;

/// How a setting is written as a number. The numbers are persisted, and sent to other replicas.
#[derive(Clone, Copy)]
enum Unit {
    Milliseconds,
    Bytes,
    Number,
    Flag,
    /// 1 if the setting is not empty.
    Presence,
    /// 0 if the setting is empty. Replicas can agree on a text this way, but not order two.
    Checksum,
}

/// The values that keep messages longest.
#[derive(Clone, Copy)]
enum Longest {
    High,
    /// Zero is unlimited; otherwise like `High`.
    Zero,
    Low,
}

macro_rules! limits {
    (|$config:ident| $($(#[$doc:meta])* $name:ident: $key:literal, $unit:ident, $longest:ident => $value:expr;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum DeletionLimit {
            $($(#[$doc])* $name,)*
        }

        impl DeletionLimit {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)*];

            pub(crate) fn key(self) -> &'static str {
                match self { $(Self::$name => $key,)* }
            }

            fn unit(self) -> Unit {
                match self { $(Self::$name => Unit::$unit,)* }
            }

            fn longest(self) -> Longest {
                match self { $(Self::$name => Longest::$longest,)* }
            }
        }

        impl Config {
            pub(crate) fn deletion_limits(&self) -> LimitValues {
                let $config = self;
                LimitValues::from([$((DeletionLimit::$name, $value),)*])
            }
        }
    };
}

limits! { |config|
    RetentionTime: "log.retention_time", Milliseconds, Zero => millis(config.log.retention_time);
    DeadLetterTime: "log.dead_letter_retention_time", Milliseconds, Zero =>
        millis(config.log.dead_letter_retention_time);
    RetentionBytes: "log.retention_bytes", Bytes, Zero => config.log.retention_bytes.0;
    Grace: "log.retention_grace", Milliseconds, High => millis(config.log.retention_grace);
    Paused: "log.retention_paused", Flag, High => config.log.retention_paused.into();
    ExpireUnread: "log.expire_unread", Flag, Low => config.log.expire_unread.into();
    DiskHigh: "log.disk_high", Number, High => config.log.disk_high;
    DiskReserve: "log.disk_reserve", Bytes, Low => config.log.disk_reserve.0;
    /// This and the next three decide when a transaction is parked, and its commit is refused.
    CheckTimeout: "transaction.timeout", Milliseconds, High => millis(config.transaction.timeout);
    CheckInterval: "transaction.check_interval", Milliseconds, High =>
        millis(config.transaction.check_interval);
    CheckMax: "transaction.check_max", Number, High => config.transaction.check_max.into();
    MaxAge: "transaction.max_age", Milliseconds, High => millis(config.transaction.max_age);
    RolloutGrace: "limits.rollout_grace", Milliseconds, High => millis(config.limits.rollout_grace);
    /// This and the next delete consumer groups, which then hold no messages.
    IdlePattern: "limits.idle_group_pattern", Checksum, Zero =>
        checksum(&config.limits.idle_group_pattern);
    IdleTime: "limits.idle_group_time", Milliseconds, Zero => millis(config.limits.idle_group_time);
    /// It deletes restore points, and the tiered objects that they need.
    BackupKeep: "backup.keep", Milliseconds, High => millis(config.backup.keep);
    /// This and the next decide which topics are offloaded instead of evicted.
    TierUrl: "tier.url", Presence, High => config.tier.url.is_some().into();
    LocalTime: "tier.local_time", Milliseconds, Low => millis(config.tier.local_time);
}

pub(crate) fn checksum(text: &str) -> u64 {
    if text.is_empty() { 0 } else { u64::from(crc32fast::hash(text.as_bytes())) + 1 }
}

impl DeletionLimit {
    /// The value for a replica or a record of 0.1.5, if that release lacks the limit. It deletes nothing.
    pub(crate) fn if_unknown(self) -> Option<u64> {
        match self {
            Self::ExpireUnread | Self::IdlePattern => Some(0),
            Self::IdleTime => Some(millis(Config::default().limits.idle_group_time)),
            _ => None,
        }
    }

    /// Whether the number stands for the whole setting, so that it can be shown in its place.
    pub(crate) fn is_whole_value(self) -> bool {
        !matches!(self.unit(), Unit::Presence | Unit::Checksum)
    }

    pub(crate) fn with_key(key: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|limit| limit.key() == key)
    }

    /// Orders the values: one with a higher rank keeps messages longer.
    pub(crate) fn rank(self, value: u64) -> u64 {
        match self.longest() {
            Longest::High => value,
            Longest::Zero => value.wrapping_sub(1),
            Longest::Low => u64::MAX - value,
        }
    }

    /// Whether `value` deletes sooner than `other`.
    pub(crate) fn is_shorter(self, value: u64, other: u64) -> bool {
        self.rank(value) < self.rank(other)
    }

    pub(crate) fn format(self, value: u64) -> String {
        match self.unit() {
            Unit::Milliseconds => format_duration(Duration::from_millis(value)).to_string(),
            Unit::Bytes => format_size(value),
            Unit::Number => value.to_string(),
            Unit::Flag => (value > 0).to_string(),
            Unit::Presence => if value > 0 { "set" } else { "not set" }.to_owned(),
            Unit::Checksum if value == 0 => "not set".to_owned(),
            Unit::Checksum => format!("the text with checksum {value:x}"),
        }
    }

    /// Reads a value of [`Config::shared_settings`].
    pub(crate) fn parse(self, text: &str) -> Option<u64> {
        match self.unit() {
            Unit::Milliseconds => parse_duration(text).ok().map(millis),
            Unit::Bytes => parse_size(text).ok(),
            Unit::Number => text.parse().ok(),
            Unit::Flag => text.parse::<bool>().ok().map(u64::from),
            Unit::Presence => Some(u64::from(!text.is_empty())),
            Unit::Checksum => Some(checksum(text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_can_be_read_from_the_shared_settings() {
        let config = Config::dev();
        let shared = BTreeMap::from_iter(config.shared_settings());
        for (limit, value) in config.deletion_limits() {
            assert_eq!(limit.parse(&shared[limit.key()]), Some(value), "{limit:?}");
        }
    }

    #[test]
    fn a_lower_number_is_not_always_shorter() {
        assert!(DeletionLimit::RetentionTime.is_shorter(u64::MAX, 0));
        assert!(DeletionLimit::DiskReserve.is_shorter(2, 1));
        assert!(DeletionLimit::Grace.is_shorter(0, 1));
    }
}
