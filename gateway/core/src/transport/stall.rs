//! Fails a connection that makes no progress.
//!
//! HTTP/2's ping timeout cannot do that: on a slow link, a ping waits behind the data before it.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Interval, MissedTickBehavior, interval},
};

/// The timeout is counted in ticks, so that a pause of this process counts as only one.
const TICKS: u32 = 8;

/// Progress is a read, or a write that had to wait for the peer. The user pings while it is idle.
pub(super) struct StallTimeout<S> {
    stream: S,
    timer: Interval,
    stalled_ticks: u32,
    is_write_blocked: bool,
}

impl<S> StallTimeout<S> {
    pub(super) fn new(stream: S, timeout: Duration) -> Self {
        let mut timer = interval(timeout / TICKS);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { stream, timer, stalled_ticks: 0, is_write_blocked: false }
    }

    fn record_write<T>(&mut self, result: Poll<T>) -> Poll<T> {
        if self.is_write_blocked && result.is_ready() {
            self.stalled_ticks = 0;
        }
        self.is_write_blocked = result.is_pending();
        result
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for StallTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Poll::Ready(result) = Pin::new(&mut self.stream).poll_read(cx, buf) {
            self.stalled_ticks = 0;
            return Poll::Ready(result);
        }
        while self.stalled_ticks <= TICKS {
            ready!(self.timer.poll_tick(cx));
            self.stalled_ticks += 1;
        }
        Poll::Ready(Err(ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for StallTimeout<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.record_write(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(cx);
        // TLS accepts a write into its buffer, and waits here.
        self.is_write_blocked |= result.is_pending();
        result
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
