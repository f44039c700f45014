//! Observations of the cluster by the run's controller, as opposed to its clients.

use serde::{Deserialize, Serialize};

use crate::history::Key;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "snake_case")]
pub enum Observation {
    /// A node reports that it leads in this term.
    Leader { node: String, term: u64 },
    /// A majority is up, a leader serves, and no fault is active.
    Ready {},
    /// A node answered every readiness probe of the last `ms` with 200.
    StayedReady { node: String, ms: u64 },
    /// After the last fault: a group received until no message was left.
    DrainedGroup { group: String },
    /// After the last fault: a queue was read up to its sentinel.
    DrainedKey { key: Key },
    /// The state of a replica at an applied index.
    Digest { node: String, applied: u64, digest: String },
    /// A process exited. `expected` if the run stopped it, or if the exit is documented.
    Exit { node: String, expected: bool, status: String },
    /// A node found its state corrupt, and is unavailable until it has replaced it.
    StartsOver { node: String },
    /// A majority waits for a state that no replica has: the group is permanently unavailable.
    Stranded {},
    /// A node did not detect a disk fault.
    Unnoticed { node: String, what: String },
    /// A node logged a panic.
    Panic { node: String, line: String },
    /// The voters of the broker group.
    Members { voters: Vec<String> },
    /// A cumulative counter: `segment_rolls`, `snapshots_built` or `snapshots_installed`.
    Count { what: String, count: u64 },
    /// The p99 wake-up latency of this process, in µs, which shows whether timings can be trusted.
    Calibration { p99_us: u64 },
    /// The harness failed, usually to inject a fault. The history is still checked.
    Harness { what: String },
}

impl Observation {
    /// The observation's name: the `f` of its line.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Leader { .. } => "leader",
            Self::Ready {} => "ready",
            Self::StayedReady { .. } => "stayed_ready",
            Self::DrainedGroup { .. } => "drained_group",
            Self::DrainedKey { .. } => "drained_key",
            Self::Digest { .. } => "digest",
            Self::Exit { .. } => "exit",
            Self::StartsOver { .. } => "starts_over",
            Self::Stranded {} => "stranded",
            Self::Unnoticed { .. } => "unnoticed",
            Self::Panic { .. } => "panic",
            Self::Members { .. } => "members",
            Self::Count { .. } => "count",
            Self::Calibration { .. } => "calibration",
            Self::Harness { .. } => "harness",
        }
    }
}
