//! The settings that operations read, which can change at run time.

use std::time::Duration;

use proto::message::Rules;

use crate::settings::{Config, Reads};

/// Default retention, for topics without their own.
#[derive(Debug, Clone, Copy)]
pub struct RetentionSettings {
    /// Retention time of messages; `None` is unlimited.
    pub time: Option<Duration>,
    /// Retention time of dead letters; `None` is unlimited.
    pub dead_letter_time: Option<Duration>,
    /// Maximum size of the log, enforced in whole segments; 0 is unlimited.
    pub bytes: u64,
    /// Whether all topics give up their unread messages.
    pub expires_unread: bool,
}

/// The schedule of transaction checks.
#[derive(Debug, Clone, Copy)]
pub struct TransactionSettings {
    /// Delay before the first check, unless the message sets its own.
    pub timeout: Duration,
    /// Interval between checks.
    pub check_interval: Duration,
    /// Maximum number of checks, after which the transaction is parked.
    pub check_max: u32,
    /// An older transaction is parked, regardless of its number of checks.
    pub max_age: Duration,
}

/// Settings of the operations that can be changed at run time.
#[derive(Debug, Clone)]
pub struct Tunables {
    /// Create a topic when it is first used.
    pub auto_create_topics: bool,
    /// Number of queues of an auto-created topic.
    pub auto_create_queues: u32,
    /// Whether followers serve pulls.
    pub follower_reads: bool,
    /// Maximum messages in the response to a classic pull.
    pub max_pull_messages: usize,
    /// Validation rules for messages.
    pub rules: Rules,
    /// The schedule of transaction checks.
    pub transactions: TransactionSettings,
    /// Default retention, for topics without their own.
    pub retention: RetentionSettings,
    /// Maximum delayed messages delivered per second. Not 0.
    pub timers_per_second: u32,
    /// The shortest invisible duration that a receive may ask for.
    pub invisible_min: Duration,
}

/// Extracts the settings that operations read.
pub(crate) fn tunables(config: &Config) -> Tunables {
    Tunables {
        auto_create_topics: config.auto_create_topics,
        auto_create_queues: config.auto_create_queues,
        follower_reads: config.read.mode == Reads::Follower,
        max_pull_messages: config.classic.max_pull_messages,
        rules: Rules { max_delay: config.max_delay, ..Rules::default() },
        timers_per_second: config.limits.timers_per_second,
        invisible_min: config.limits.invisible_min,
        retention: RetentionSettings {
            time: unless_zero(config.log.retention_time),
            dead_letter_time: unless_zero(config.log.dead_letter_retention_time),
            bytes: config.log.retention_bytes.0,
            expires_unread: config.log.expire_unread,
        },
        transactions: TransactionSettings {
            timeout: config.transaction.timeout,
            check_interval: config.transaction.check_interval,
            check_max: config.transaction.check_max,
            max_age: config.transaction.max_age,
        },
    }
}

/// Zero means unlimited.
fn unless_zero(time: Duration) -> Option<Duration> {
    (!time.is_zero()).then_some(time)
}
