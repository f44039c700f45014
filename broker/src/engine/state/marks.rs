//! The digests that this replica remembers.

use std::collections::VecDeque;

use commitlog::position::LogIndex;

use super::hasher::Digest;

#[derive(Debug, Default)]
pub(super) struct Marks {
    /// Set by a mark, until its entry has been applied.
    pub(super) due: bool,
    pub(super) digests: VecDeque<(LogIndex, Digest)>,
}
