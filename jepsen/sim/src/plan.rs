//! The parameters that are drawn from the seed before a simulation starts.

use std::time::Duration;

use raft::{Limits, Timing};
use rand::rngs::StdRng;
use rand::{RngExt as _, seq::IndexedRandom as _};

/// The parameters of the simulated group and of its workload.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: u64,
    /// With standbys, the only membership change is the planned switch, and a failover ends the run.
    pub(crate) standbys: u64,
    /// Small, so that segments roll over and are purged often, which forces snapshot transfers.
    pub(crate) segment_size: u64,
    pub(crate) timing: Timing,
    pub(crate) limits: Limits,
    pub(crate) queues: u32,
    /// Adds delayed messages, transactions and FIFO consumers. Pending messages pin old segments,
    /// so such a run has fewer snapshots.
    pub(crate) all_message_types: bool,
    /// Messages retained per queue; older ones expire.
    pub(crate) retained: u64,
    /// Maximum body size in bytes.
    pub(crate) body: usize,
    /// Maximum pause between a client's requests.
    pub(crate) pause_ms: u64,
    /// Maximum pause between membership changes.
    pub(crate) change_ms: u64,
    /// Maximum network latency without faults.
    pub(crate) latency_ms: u64,
}

impl Plan {
    /// The same with three voters, and one or three standbys.
    pub(crate) fn with_standbys(self, random: &mut StdRng) -> Plan {
        Plan { nodes: 3, standbys: *[1, 3, 3].choose(random).expect("a non-empty list"), ..self }
    }

    /// Whether a topic keeps its messages, so that the logs get gaps. A third of the plans do.
    pub(crate) fn has_backlog(&self) -> bool {
        self.retained.is_multiple_of(3)
    }

    pub(crate) fn draw(random: &mut StdRng) -> Plan {
        const UNIT: u64 = 4096;
        let heartbeat = *[50, 100, 200].choose(random).expect("a non-empty list");
        let timing = Timing {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(3 * heartbeat),
            election_max: Duration::from_millis(5 * heartbeat),
            append_deadline: Duration::from_secs(random.random_range(1..=5)),
            suspect_for: Duration::from_secs(2),
            shutdown: Duration::from_secs(1),
        };
        let limits = Limits {
            entry_bytes: random.random_range(1..=16) << 10,
            command_bytes: 16 << 10,
            entries_in_flight: random.random_range(1..=4),
            unacked_bytes: 256 << 10,
            unacked_commands: 256,
            apply_lag_bytes: 64 << 10,
        };
        Plan {
            nodes: *[3, 3, 4, 5].choose(random).expect("a non-empty list"),
            standbys: 0,
            segment_size: random.random_range(20..=48) * UNIT,
            timing,
            limits,
            queues: random.random_range(1..=4),
            all_message_types: random.random(),
            retained: random.random_range(20..=200),
            body: random.random_range(64..=4096),
            pause_ms: random.random_range(5..=40),
            change_ms: random.random_range(500..=4000),
            latency_ms: random.random_range(2..=12),
        }
    }
}

/// Repeats each item by its weight.
pub(crate) fn by_weight<T: Copy>(items: &[(T, usize)]) -> Vec<T> {
    items.iter().flat_map(|&(item, weight)| std::iter::repeat_n(item, weight)).collect()
}
