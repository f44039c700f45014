//! The parameters of a run, stored in `test.json`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use crate::accounting::Queue;

/// A workload, which selects the generators and the checkers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// Send, receive, ack: every group gets every message.
    Queue,
    /// Send and read by offset: dense offsets, no losses, no stale bounds.
    Log,
    /// Consumer offsets as registers.
    Offset,
    /// Messages in order per message group.
    Fifo,
    /// Transfers between accounts as transactions.
    Txn,
    /// Delayed messages and recalls.
    Delay,
    /// Members join and leave consumer groups.
    Rebalance,
    /// Producers retry indeterminate sends.
    Idem,
    /// Independent readers of one log.
    Broadcast,
    /// Topics, groups and routes.
    Meta,
    /// All of the above at once.
    Mix,
    /// Permissions are granted and revoked while the cluster enforces them.
    Acl,
    /// Lite topics in order, and messages with priorities.
    Lite,
}

impl Workload {
    /// Whether this workload is `part` or contains it.
    #[must_use]
    pub fn includes(self, part: Self) -> bool {
        self == part || (self == Self::Mix && !matches!(part, Self::Acl | Self::Lite))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Group {
    pub name: String,
    /// The queues that it reads.
    pub keys: Vec<u32>,
    /// Its members pull by offset and commit, instead of receiving and acknowledging.
    #[serde(default)]
    pub pulls: bool,
    /// Messages of one message group are delivered in order.
    #[serde(default)]
    pub fifo: bool,
    /// A queue belongs to one member at a time.
    #[serde(default)]
    pub exclusive: bool,
    /// Deliveries before a message goes to the dead-letter queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u32>,
}

/// The time bounds that the checkers enforce, in ms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Maximum clock difference within the cluster without a clock fault.
    pub clock_slack_ms: u64,
    /// Maximum delay of a redelivery after the invisible duration has ended.
    pub redelivery_ms: u64,
    /// Maximum lateness of a delayed message while no fault is active.
    pub delay_late_ms: u64,
    /// Maximum p99 lateness in a run without faults.
    pub delay_late_p99_ms: u64,
    /// Maximum lateness after the cluster is ready again.
    pub delay_late_after_fault_ms: u64,
    /// Age of a half message at its first transaction check.
    pub transaction_timeout_ms: u64,
    /// Interval between transaction checks.
    pub check_interval_ms: u64,
    /// How long a queue may be unassigned after a membership change.
    pub rebalance_ms: u64,
    /// How long a crashed member may keep its queues.
    pub silence_ms: u64,
    /// How long a retried send is deduplicated.
    pub dedupe_window_ms: u64,
    /// How long a route may name a former leader.
    pub route_ms: u64,
    /// Maximum time from the last heal until the cluster is ready.
    pub ready_ms: u64,
    /// How long all sends may fail while no fault is active.
    pub standstill_ms: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            clock_slack_ms: 50,
            redelivery_ms: 3_000,
            delay_late_ms: 1_000,
            delay_late_p99_ms: 100,
            delay_late_after_fault_ms: 2_000,
            transaction_timeout_ms: 6_000,
            check_interval_ms: 30_000,
            rebalance_ms: 10_000,
            silence_ms: 30_000,
            dedupe_window_ms: 600_000,
            route_ms: 10_000,
            ready_ms: 20_000,
            standstill_ms: 10_000,
        }
    }
}

/// The minimum coverage of a conclusive run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MinCoverage {
    /// Successful operations of each of these kinds.
    pub ok: BTreeMap<String, u64>,
    /// Installed faults of each of these classes.
    pub faults: BTreeMap<String, u64>,
    pub leader_changes: u64,
    /// Total bytes lost in power failures.
    pub lost_bytes: u64,
    /// Counters of [`crate::history::Observation::Count`].
    pub counts: BTreeMap<String, u64>,
    /// Reads while the old leader was partitioned and the new one accepted writes.
    pub reads_of_stale_leader: u64,
}

/// The parameters of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The run's name, which is part of the name of every resource that it creates.
    pub run: String,
    pub workloads: Vec<Workload>,
    pub nemeses: Vec<String>,
    pub seed: u64,
    pub nodes: Vec<String>,
    /// The queues. A key in the history is an index into this list.
    pub keys: Vec<Queue>,
    #[serde(default)]
    pub groups: Vec<Group>,
    /// Whether brokers may evict the oldest messages during the run.
    #[serde(default)]
    pub expires: bool,
    /// Whether corruption exceeds the fault model: the cluster may stop, but its responses must be
    /// correct.
    #[serde(default)]
    pub beyond_model: bool,
    /// The wall clock of the controller at time 0, in ms since the epoch.
    pub wall_start_ms: u64,
    /// The version under test.
    #[serde(default)]
    pub version: String,
    /// The command that repeats the run.
    #[serde(default)]
    pub command: String,
    #[serde(default)]
    pub limits: Limits,
    #[serde(default)]
    pub wants: MinCoverage,
}

impl Plan {
    /// Whether the run includes `workload`.
    #[must_use]
    pub fn includes(&self, workload: Workload) -> bool {
        self.workloads.iter().any(|w| w.includes(workload))
    }

    #[must_use]
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|g| g.name == name)
    }

    #[must_use]
    pub fn topic(&self, key: u32) -> &str {
        self.keys.get(key as usize).map_or("", |queue| queue.topic.as_str())
    }

    /// The display name of a queue.
    #[must_use]
    pub fn queue(&self, key: u32) -> String {
        self.keys.get(key as usize).map_or_else(|| format!("key {key}"), ToString::to_string)
    }
}
