//! The parameters that are drawn from the seed before a simulation starts.

use std::time::Duration;

use raft::{Limits, Timing};
use rand::rngs::StdRng;
use rand::{RngExt as _, seq::IndexedRandom as _};

/// The shape of one simulated group and of what is asked of it.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) nodes: u64,
    /// Small, so that segments end, are removed and have to be sent as snapshots all the time.
    pub(crate) segment_size: u64,
    pub(crate) timing: Timing,
    pub(crate) limits: Limits,
    pub(crate) queues: u32,
    /// Some messages are delayed or belong to transactions, and some consumers keep order. What waits
    /// keeps old segments, so that there are fewer snapshots.
    pub(crate) promises: bool,
    /// Messages of a queue that are kept; older ones expire.
    pub(crate) kept: u64,
    /// The longest body in bytes.
    pub(crate) body: usize,
    /// The longest pause of a client between two requests.
    pub(crate) pause_ms: u64,
    /// The longest pause between two changes of who belongs to the group.
    pub(crate) change_ms: u64,
    /// The longest that a message is under way while nothing is wrong.
    pub(crate) latency_ms: u64,
}

impl Plan {
    pub(crate) fn draw(random: &mut StdRng) -> Plan {
        const UNIT: u64 = 4096;
        let heartbeat = *[50, 100, 200].choose(random).expect("there are some");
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
            nodes: *[3, 3, 4, 5].choose(random).expect("there are some"),
            segment_size: random.random_range(20..=48) * UNIT,
            timing,
            limits,
            queues: random.random_range(1..=4),
            promises: random.random(),
            kept: random.random_range(20..=200),
            body: random.random_range(64..=4096),
            pause_ms: random.random_range(5..=40),
            change_ms: random.random_range(500..=4000),
            latency_ms: random.random_range(2..=12),
        }
    }
}
