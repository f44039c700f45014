//! Reads the messages of responses within `limits.receive_bytes`, on a thread that may do so.

use std::{sync::Arc, time::Instant};

use commitlog::ReadMode;
use gateway_core::capacity::Lease;
use raft::LogOffset;

use super::error::{Bound, Error};
use super::response_size::{Limit, ResponseSize};
use super::{RESPONSE_BYTES, Replica};

/// Responses that are larger, or that decompression enlarges by more, are read and digested off the
/// request threads. 256 messages of 1 KiB fit.
const INLINE_BYTES: u64 = 384 << 10;
/// Size of the log's tail that is assumed to be in memory.
const WARM_BYTES: u64 = 64 << 20;
/// Responses shrink as one part in this many of `limits.receive_bytes` fills: each takes at most as
/// large a part of what is left of that.
const LARGE_RESPONSES_SHARE: usize = 4;
/// The size that they shrink to, which is RocketMQ's default limit.
const SMALL_RESPONSE_BYTES: u64 = 256 << 10;

/// The part of the log that a response is read from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadSpan {
    /// The position of the first message.
    pub(crate) first: Option<LogOffset>,
    /// Bytes that may be read, with the messages that a filter then rejects.
    pub(crate) examined: u64,
    /// Bytes of the messages that the response may hold.
    pub(crate) stored: u64,
}

impl Replica {
    /// The size that a response with several messages may have now, so that a burst of large ones
    /// leaves room for other clients.
    pub(crate) fn response_allowance(&self) -> u64 {
        let budget = self.capacity.responses();
        let left = (budget.bound() / LARGE_RESPONSES_SHARE).saturating_sub(budget.used());
        ((left / LARGE_RESPONSES_SHARE) as u64).clamp(SMALL_RESPONSE_BYTES, RESPONSE_BYTES)
    }

    /// Whether reading at `position` may need disk I/O, which must not block a request thread.
    pub(crate) fn is_cold(&self, position: LogOffset) -> bool {
        let end = self.group.log_span().map_or(LogOffset(0), |span| span.end);
        end.0.saturating_sub(position.0) > WARM_BYTES
    }

    /// Reads the messages of a response of at most `max` bytes, and counts it against
    /// `limits.receive_bytes`. That happens inline if they are small and in memory, else on another
    /// thread.
    ///
    /// `read` must have no effects: it starts again on another thread if they are not in the page
    /// cache, or decompression shows that they are not small. It must read through a
    /// `MessageReader`.
    pub(crate) async fn read_response<T: Send + 'static>(
        &self,
        span: ReadSpan,
        max: u64,
        read: impl Fn(&mut ResponseSize) -> Result<T, Error> + Send + 'static,
    ) -> Result<(T, Option<Lease>), Error> {
        const OVERLOADED: Error = Error::Overloaded(Bound::ReceiveBytes);
        let ReadSpan { first, examined, stored } = span;
        let start = Instant::now();
        let empty = |inline| match self
            .capacity
            .responses()
            .take(stored.try_into().unwrap_or(usize::MAX))
        {
            // The caller chose the messages by their stored size; only decompression cuts them.
            Some(lease) => Ok(ResponseSize::new(max.max(stored), inline, Some(lease))),
            None => Err(OVERLOADED),
        };
        let read = move |mut size: ResponseSize| (read(&mut size), size);
        let is_cold = first.is_some_and(|position| self.is_cold(position));
        let mode = if is_cold { ReadMode::CachedOnly } else { ReadMode::Blocking };
        let inline = if examined > INLINE_BYTES {
            None
        } else {
            Some(read(empty(INLINE_BYTES)?.with_read_mode(mode)))
        };
        let inline = inline.filter(|(_, size)| size.reached() != Some(Limit::Inline));
        let (response, size) = if let Some(done) = inline {
            done
        } else {
            let size = empty(u64::MAX)?;
            let threads = if is_cold { &self.cold_reads } else { &self.large_reads };
            let permit = Arc::clone(threads).acquire_owned().await;
            gateway_core::run_blocking(move || (read(size), permit).0).await
        };
        self.metrics.latency.read(start.elapsed());
        if size.is_refused() { Err(OVERLOADED) } else { Ok((response?, size.into_lease())) }
    }
}
