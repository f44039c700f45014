//! The commands of consumer groups, and their encoding.

use proto::ConsumerGroup;

use crate::machine::base::fields::short_list;
use crate::machine::base::layout;

/// Creates a consumer group, or replaces its settings. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutGroup {
    pub group: ConsumerGroup,
    pub config: GroupConfig,
}

layout!(struct PutGroup { group, config });

/// Settings of a consumer group. A group created implicitly by its first `Pop` has the defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// Deliver the messages of each message group in order, see `PopFifo`.
    pub fifo: bool,
    /// Delivery attempts after which a message is dead-lettered; 0 counts as 1.
    pub max_attempts: u32,
    pub backoff: Backoff,
}

// Commands, the store and the digest share this layout.
layout!(struct GroupConfig { fifo, max_attempts, backoff });

impl GroupConfig {
    /// Whether a message with this many attempts is dead-lettered instead of redelivered.
    #[must_use]
    pub fn is_exhausted(&self, attempt: u32) -> bool {
        attempt >= self.max_attempts.max(1)
    }
}

impl Default for GroupConfig {
    /// RocketMQ's defaults: concurrent consumption, 16 retries, backoff from 1 s to 2 h.
    fn default() -> Self {
        Self { fifo: false, max_attempts: 17, backoff: Backoff::default() }
    }
}

/// The delay between a failed delivery attempt and the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backoff {
    /// Milliseconds before the second attempt, the third, and so on; the last one repeats.
    Customized { steps_ms: Vec<u64> },
    /// An initial delay that is multiplied after each attempt, up to a maximum.
    Exponential { initial_ms: u64, max_ms: u64, multiplier: u32 },
}

layout! {
    enum Backoff as "backoff" {
        0 => Customized { steps_ms with short_list },
        1 => Exponential { initial_ms, max_ms, multiplier },
    }
}

impl Default for Backoff {
    /// RocketMQ's steps, of 1 s to 2 h.
    fn default() -> Self {
        const MINUTE: u64 = 60;
        const HOUR: u64 = 60 * MINUTE;
        let minutes = (1..=10).map(|n| n * MINUTE);
        let seconds = [1, 5, 10, 30].into_iter().chain(minutes).chain([
            20 * MINUTE,
            30 * MINUTE,
            HOUR,
            2 * HOUR,
        ]);
        Self::Customized { steps_ms: seconds.map(|s| s * 1000).collect() }
    }
}

/// Deletes a consumer group with its progress, deliveries and quota. Returns
/// `Outcome::Done`. A later group of the same name starts from scratch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteGroup {
    pub group: ConsumerGroup,
}

layout!(struct DeleteGroup { group });

/// Enables or disables a consumer group, creating it if needed. A disabled group receives nothing,
/// but can still acknowledge its in-flight messages. Returns `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchGroup {
    pub group: ConsumerGroup,
    pub enabled: bool,
}

layout!(struct SwitchGroup { group, enabled });
