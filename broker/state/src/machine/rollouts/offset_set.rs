//! A set of offsets, as pages of bits.

use std::collections::BTreeMap;

use proto::QueueOffset;

/// Bit `n` of page `p` stands for offset `p * PAGE_OFFSETS + n`.
pub(super) type Page = u128;
const PAGE_OFFSETS: u64 = Page::BITS as u64;

/// The number of an offset's page, and its bit there.
pub(super) fn locate(offset: QueueOffset) -> (u64, Page) {
    (offset.0 / PAGE_OFFSETS, 1 << (offset.0 % PAGE_OFFSETS))
}

#[derive(Debug, Default)]
pub struct OffsetSet {
    /// No page is 0.
    pages: BTreeMap<u64, Page>,
    len: u64,
}

impl OffsetSet {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn contains(&self, offset: QueueOffset) -> bool {
        let (number, bit) = locate(offset);
        self.page(number) & bit != 0
    }

    /// Takes time for the pages from `end` on, so it is fast near a consumer's offset.
    pub(crate) fn count_below(&self, end: QueueOffset) -> u64 {
        let above: u64 = self.pages_from(end).map(|(_, page)| u64::from(page.count_ones())).sum();
        self.len - above
    }

    /// The offsets from `first` on, in ascending order.
    pub fn iter_from(&self, first: QueueOffset) -> impl Iterator<Item = QueueOffset> {
        self.pages_from(first).flat_map(|(number, page)| {
            let bits = (0..PAGE_OFFSETS).filter(move |bit| page & (1 << bit) != 0);
            bits.map(move |bit| QueueOffset(number * PAGE_OFFSETS + bit))
        })
    }

    /// The pages by number, without the offsets below `first`.
    pub(super) fn pages_from(&self, first: QueueOffset) -> impl Iterator<Item = (u64, Page)> {
        let (first_page, first_bit) = locate(first);
        self.pages.range(first_page..).map(move |(&number, &page)| {
            let below = if number == first_page { first_bit - 1 } else { 0 };
            (number, page & !below)
        })
    }

    pub(super) fn page(&self, number: u64) -> Page {
        self.pages.get(&number).copied().unwrap_or(0)
    }

    pub(super) fn put_page(&mut self, number: u64, page: Page) {
        let replaced =
            if page == 0 { self.pages.remove(&number) } else { self.pages.insert(number, page) };
        self.len += u64::from(page.count_ones());
        self.len -= u64::from(replaced.unwrap_or(0).count_ones());
    }
}
