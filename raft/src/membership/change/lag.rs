//! A replica's lag behind its leader, and the limit for a voter.

/// Maximum lag of a voter; with more, the group would stall until the voter has caught up.
pub(crate) const LAG_BYTES_MAX: u64 = 16 << 20;
pub(crate) const LAG_ENTRIES_MAX: u64 = 1_000;

/// How far a replica is behind its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Lag {
    pub entries: u64,
    /// The lag in log bytes.
    pub bytes: u64,
}

impl Lag {
    /// Whether a replica with this lag can vote without stalling the group.
    pub(crate) fn is_small(&self) -> bool {
        self.bytes <= LAG_BYTES_MAX && self.entries <= LAG_ENTRIES_MAX
    }
}
