//! The size limit of a request. It bounds what a caller can make a node decode before the request
//! is authorized.

pub(crate) const MIB: usize = 1 << 20;

/// The most that one message may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) bytes: usize,
    /// Entries of all lists and maps, at any depth.
    pub(crate) entries: usize,
}

impl Limit {
    pub(crate) const DEFAULT: Self = Self { bytes: MIB / 4, entries: 1024 };
    /// For requests with long lists, such as queues or policies.
    pub(crate) const LARGE: Self = Self { bytes: 4 * MIB, entries: 262_144 };
}
