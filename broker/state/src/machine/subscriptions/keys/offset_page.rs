//! Sets of queue offsets as bitmaps: one `u64` mask for each page of 64 consecutive offsets.

use proto::QueueOffset;

const SIZE: u64 = u64::BITS as u64;

/// The number of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Page(u64);

impl Page {
    pub(crate) const FIRST: Self = Self(0);

    pub(crate) const LAST: Self = Self(u64::MAX / SIZE);

    /// The page of an offset, and its bit there.
    pub(crate) fn locate(offset: QueueOffset) -> (Self, u64) {
        (Self(offset.0 / SIZE), 1 << (offset.0 % SIZE))
    }

    /// The offsets of a mask, ascending.
    pub(crate) fn offsets(self, mut mask: u64) -> impl Iterator<Item = QueueOffset> {
        std::iter::from_fn(move || {
            let bit = (mask != 0).then_some(mask.trailing_zeros())?;
            mask &= mask - 1;
            Some(QueueOffset(self.0 * SIZE + u64::from(bit)))
        })
    }

    /// The last offset of a mask that is not empty.
    pub(crate) fn last(self, mask: u64) -> QueueOffset {
        QueueOffset(self.0 * SIZE + u64::from(mask.ilog2()))
    }

    /// The mask of this page's offsets below `end`.
    pub(crate) fn below(self, end: QueueOffset) -> u64 {
        match end.0.saturating_sub(self.0 * SIZE) {
            SIZE.. => u64::MAX,
            count => (1 << count) - 1,
        }
    }
}
