//! Counts the bytes of a response while it is assembled, with its bodies decompressed.

use commitlog::ReadMode;
use gateway_core::{capacity::Lease, remoting::Compression};

/// The limit that ended a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Limit {
    /// The size of a response with several messages.
    Response,
    /// `limits.receive_bytes`.
    Budget,
    /// The work that a request thread may do.
    Inline,
}

/// The size of a response so far. Once a limit is reached, the current message is left out, and so
/// are all later ones.
#[derive(Debug)]
pub(crate) struct ResponseSize {
    bytes: u64,
    /// The part of `bytes` that only the client will hold.
    declared: u64,
    /// The first message may exceed it.
    max: u64,
    /// Messages so far, including the current one.
    messages: usize,
    /// Bytes that decompression may still add on this thread.
    inline: u64,
    /// Covers the stored messages from the start, and grows with their decompressed bodies.
    lease: Option<Lease>,
    reached: Option<Limit>,
    read_mode: ReadMode,
}

impl ResponseSize {
    /// A response of at most `max` bytes, to which decompression may add `inline` bytes.
    pub(crate) fn new(max: u64, inline: u64, lease: Option<Lease>) -> Self {
        Self {
            bytes: 0,
            declared: 0,
            max,
            messages: 0,
            inline,
            lease,
            reached: None,
            read_mode: ReadMode::Blocking,
        }
    }

    pub(super) fn with_read_mode(self, read_mode: ReadMode) -> Self {
        Self { read_mode, ..self }
    }

    /// Whether this thread may wait for the disk.
    pub(super) fn read_mode(&self) -> ReadMode {
        self.read_mode
    }

    /// Ends the response, so that it starts again on a thread that may wait for the disk.
    pub(super) fn needs_disk(&mut self) {
        self.check(Limit::Inline, false);
    }

    /// Only counts, for a caller that ends its response itself.
    pub(crate) fn unlimited() -> Self {
        Self::new(u64::MAX, u64::MAX, None)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn reached(&self) -> Option<Limit> {
        self.reached
    }

    /// Whether not even the first message fits the budget.
    pub(super) fn is_refused(&self) -> bool {
        self.reached == Some(Limit::Budget) && self.messages == 1
    }

    pub(super) fn into_lease(self) -> Option<Lease> {
        self.lease
    }

    /// Starts the next message, of `stored` bytes. False if it does not fit.
    pub(crate) fn add_message(&mut self, stored: u32) -> bool {
        self.messages += 1;
        self.add(stored.into())
    }

    /// Adds the bytes by which the client will decompress the current message.
    pub(crate) fn add_declared(&mut self, bytes: u64) {
        self.declared += bytes;
        self.add(bytes);
    }

    /// The bytes without those that bodies only declare.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.bytes - self.declared
    }

    /// False if the current message no longer fits.
    fn add(&mut self, bytes: u64) -> bool {
        self.bytes += bytes;
        self.check(Limit::Response, self.messages == 1 || self.bytes <= self.max)
    }

    /// Decompresses the body of the current message as far as the limits allow. The output of a
    /// body that turns out to be corrupt counts too, so that the work for a response is bounded.
    pub(crate) fn decompress(&mut self, format: Compression, body: &[u8]) -> Option<Vec<u8>> {
        // The output replaces the stored body, which is counted already.
        let mut counted = body.len();
        format.decompress(body, &mut |bytes| {
            let more = bytes.saturating_sub(counted);
            counted = counted.saturating_sub(bytes);
            more == 0 || self.grow(more)
        })
    }

    fn grow(&mut self, bytes: usize) -> bool {
        let inline = self.inline.checked_sub(bytes as u64);
        self.inline = inline.unwrap_or(0);
        if !self.add(bytes as u64) || !self.check(Limit::Inline, inline.is_some()) {
            return false;
        }
        let leased = self.lease.as_mut().is_none_or(|lease| lease.grow(bytes));
        self.check(Limit::Budget, leased)
    }

    fn check(&mut self, limit: Limit, is_within: bool) -> bool {
        self.reached = self.reached.or((!is_within).then_some(limit));
        self.reached.is_none()
    }
}

#[cfg(test)]
mod tests {
    use gateway_core::capacity::Budget;

    use super::*;

    const STORED: u32 = 100;
    const BODY: usize = 10;

    /// A zstd frame of [`BODY`] bytes that yields `length` bytes.
    fn frame(length: u32) -> Vec<u8> {
        let block = (length << 3 | 3).to_le_bytes();
        [&[0x28, 0xB5, 0x2F, 0xFD, 0, 7 << 3][..], &block[..3], &[0]].concat()
    }

    /// Adds a message that is `length` bytes long once decompressed.
    fn add(size: &mut ResponseSize, length: u32) -> bool {
        let body = frame(length - STORED + u32::try_from(BODY).unwrap());
        size.add_message(STORED) && size.decompress(Compression::Zstd, &body).is_some()
    }

    #[test]
    fn only_the_first_message_may_exceed_the_response() {
        let mut size = ResponseSize::new(3000, u64::MAX, None);
        assert_eq!([1000, 2000, 100].map(|length| add(&mut size, length)), [true, true, false]);
        let mut size = ResponseSize::new(3000, u64::MAX, None);
        assert_eq!([9000, 100].map(|length| add(&mut size, length)), [true, false]);
        assert_eq!(size.reached(), Some(Limit::Response));
    }

    #[test]
    fn the_budget_counts_decompressed_bytes() {
        let budget = Budget::new(3000);
        let response = || ResponseSize::new(u64::MAX, u64::MAX, budget.take(STORED as usize));
        let mut first = response();
        let mut second = response();
        assert!(add(&mut first, 2000) && !add(&mut second, 2000) && second.is_refused());
        assert_eq!(budget.used(), 2100);
        assert!(!add(&mut first, 2000) && !first.is_refused(), "it is only cut short");
        drop((first, second));
        assert!(add(&mut response(), 9000), "alone, even a large one");
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_corrupt_body_counts_what_it_yielded() {
        let mut size = ResponseSize::new(u64::MAX, 1500, None);
        let corrupt = [frame(1000), vec![0]].concat();
        for reached in [None, Some(Limit::Inline)] {
            assert!(size.add_message(STORED));
            assert_eq!(size.decompress(Compression::Zstd, &corrupt), None);
            assert_eq!(size.reached(), reached);
        }
    }
}
