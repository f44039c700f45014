//! The queue locks of a classic orderly consumer.

use std::collections::{BTreeMap, VecDeque};

use crate::history::Key;

/// Each lock is taken under a new client id: the protocol cannot tell a delayed unlock from one of
/// the same client's next lock.
#[derive(Debug, Clone)]
pub(super) struct Lock {
    pub(super) key: Key,
    pub(super) number: usize,
}

#[derive(Debug, Default)]
pub(super) struct Locks {
    pub(super) attempts: usize,
    pub(super) held: Option<Lock>,
    /// Locks that the server may hold for this client, although it does not use them.
    pub(super) in_doubt: VecDeque<Lock>,
    /// The queue and offset of each delivery under the held lock, by its handle.
    pub(super) delivered: BTreeMap<u64, (Key, u64)>,
}
