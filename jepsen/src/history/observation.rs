//! Observations of the cluster by the run's controller, as opposed to its clients.

use serde::{Deserialize, Serialize};

use crate::history::Key;

/// One sighting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "snake_case")]
pub enum Observation {
    /// A node says that it leads in this term.
    Leader { node: String, term: u64 },
    /// A majority is up, a leader serves, and nothing is broken.
    Ready {},
    /// A node answered every readiness probe of the last `ms` with 200.
    StayedReady { node: String, ms: u64 },
    /// After the last fault: a group received until nothing came.
    DrainedGroup { group: String },
    /// After the last fault: a queue was read to its end, to a sentinel.
    DrainedKey { key: Key },
    /// The state of a replica at an applied index.
    Digest { node: String, applied: u64, digest: String },
    /// A process ended. `expected` when the run ended it, or when its end is documented.
    Exit { node: String, expected: bool, status: String },
    /// A node has found its state damaged, and is away until it has another one.
    StartsOver { node: String },
    /// A majority waits for a state that nobody has: the group stands still for good.
    Stranded {},
    /// A node went on as if nothing was wrong with its disk.
    Unnoticed { node: String, what: String },
    /// A log tells of a panic.
    Panic { node: String, line: String },
    /// The voters of the broker group.
    Members { voters: Vec<String> },
    /// So many of something so far: `segment_rolls`, `snapshots_built`, `snapshots_installed`.
    Count { what: String, count: u64 },
    /// By how much this process is woken too late, in µs at the 99th percentile: whether figures of
    /// time can be trusted.
    Calibration { p99_us: u64 },
    /// The run itself could not do something, a fault mostly: what it recorded is judged all the same.
    Harness { what: String },
}

impl Observation {
    /// The name of the sighting, as in the file.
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
