//! Nemesis operations: the faults recorded in a history.

use serde::{Deserialize, Serialize};

/// The progress of a fault. One that may have taken effect is never recorded as failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Injection has begun.
    Invoked,
    /// The fault is known to be in effect.
    Installed,
    /// The fault may or may not be in effect.
    Indeterminate,
    /// There was no safe target, so nothing was done.
    Skipped,
    /// The fault was removed.
    Healed,
}

/// One step of one fault. Its class is the `f` of the line.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The fault's number in the run, shared by its steps.
    pub fault: u64,
    /// Such as `kill`, `pause`, `part-leader`, `power` or `clock-bump`.
    #[serde(skip)]
    pub class: String,
    pub targets: Vec<String>,
    pub phase: Phase,
    /// Whether a leader was among the targets.
    #[serde(default)]
    pub leader: bool,
    /// Whether so many nodes were affected that the cluster cannot serve.
    #[serde(default)]
    pub majority: bool,
    /// Unsynced bytes that a power failure lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_bytes: Option<u64>,
    /// The absolute shift of a wall clock, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skew_ms: Option<u64>,
    /// The time to establish a connection while packets were delayed, in ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<u64>,
}
