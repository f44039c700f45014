//! The sizes of an import's batches, and the pauses between them.

use std::time::Duration;

use proto::{admin::ImportMessagesResponse, import};

/// Under a rate or a quota, a batch holds this part of a second's worth. The leader's wait for the
/// quota is then short, even if producers take most of it.
const BATCHES_PER_SECOND: u64 = 10;

/// A batch takes no further message once it has reached one of these. It has at least one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchSize {
    pub(super) messages: usize,
    pub(super) bytes: usize,
}

impl BatchSize {
    pub(super) const MAX: Self = Self { messages: import::MESSAGES, bytes: 2 << 20 };

    /// The size for `--rate`.
    pub(super) fn for_rate(rate: Option<u32>) -> Self {
        Self::MAX.within(rate.map_or(0, u64::from), 0)
    }

    /// Lowers it to the quota that a response reports.
    pub(super) fn within_quota(self, response: &ImportMessagesResponse) -> Self {
        self.within(response.quota_messages_per_second, response.quota_bytes_per_second)
    }

    /// 0 is no limit.
    fn within(self, messages_per_second: u64, bytes_per_second: u64) -> Self {
        let lower = |size: usize, per_second: u64| match per_second.div_ceil(BATCHES_PER_SECOND) {
            0 => size,
            share => size.min(share.try_into().unwrap_or(usize::MAX)),
        };

        Self {
            messages: lower(self.messages, messages_per_second),
            bytes: lower(self.bytes, bytes_per_second),
        }
    }
}

/// The least time from the start of a batch that has stored `stored` messages to that of the next.
pub(super) fn interval(stored: u32, rate: Option<u32>) -> Duration {
    let interval = rate.and_then(|rate| Duration::from_secs(stored.into()).checked_div(rate));
    interval.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lower_of_rate_and_quota_sizes_a_batch_which_is_never_empty() {
        assert_eq!(BatchSize::for_rate(None), BatchSize::MAX);
        assert_eq!(BatchSize::for_rate(Some(1)).messages, 1);

        let response = ImportMessagesResponse {
            quota_messages_per_second: 100,
            quota_bytes_per_second: u64::MAX,
            ..Default::default()
        };
        let sizes = [None, Some(50)].map(|rate| BatchSize::for_rate(rate).within_quota(&response));
        assert_eq!(sizes, [10, 5].map(|messages| BatchSize { messages, ..BatchSize::MAX }));
    }
}
