//! Writes the frames of one connection: all that are queued with one system call, and without
//! copying their bodies.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use futures::{future::maybe_done, task::AtomicWaker};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::{mpsc, oneshot},
    task::coop::unconstrained,
    time::timeout,
};

use super::connection::{Connection, Outgoing, Phase};

/// Timeout for writing one frame to a client.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum queued items in one write.
const WRITE_ITEMS: usize = 64;
/// An item over this size is written alone, so that it has a timeout of its own and is freed early.
const LARGE_BYTES: usize = 128 << 10;

/// Runs both to their end, `writing` after `reading` in each poll. So a frame that `reading` queues
/// need not wake this task again, which would also wake another thread.
pub(super) async fn join<T>(
    reading: impl Future<Output = ()>,
    writing: impl Future<Output = T>,
) -> T {
    #[derive(Default)]
    struct Relay(AtomicWaker);
    impl Wake for Relay {
        fn wake(self: Arc<Self>) {
            self.0.wake();
        }
    }
    let relay = Arc::<Relay>::default();
    let waker = Waker::from(Arc::clone(&relay));
    // `reading` may use up the task's budget.
    let mut reading = pin!(maybe_done(reading));
    let mut writing = pin!(maybe_done(unconstrained(writing)));
    poll_fn(|context| {
        relay.0.take();
        let has_read = reading.as_mut().poll(context).is_ready();
        relay.0.register(context.waker());
        let has_written = writing.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        if has_read && has_written { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    writing.take_output().expect("it has ended")
}

/// How a connection ends once everything is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Shutdown,
    Reset,
}

/// Runs until `finish` completes and the queue is empty.
pub(super) async fn write(
    connection: &Connection,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
    mut finish: oneshot::Receiver<End>,
    mut writer: impl AsyncWrite + Unpin,
) -> io::Result<End> {
    let mut items = Vec::new();
    let mut end = None;
    loop {
        let finished = tokio::select! {
            _ = queue.recv_many(&mut items, WRITE_ITEMS) => None,
            finished = &mut finish, if end.is_none() => Some(finished),
        };
        let finished = match finished {
            None if end.is_none() && connection.phase() == Phase::Holding => {
                Some((&mut finish).await)
            }
            finished => finished,
        };
        if let Some(finished) = finished {
            end = Some(finished.unwrap_or(End::Shutdown));
            queue.close();
            // Whatever was held back goes out in one write.
            queue.recv_many(&mut items, WRITE_ITEMS).await;
        }
        if items.is_empty() {
            if end != Some(End::Reset) {
                timeout(WRITE_TIMEOUT, writer.shutdown()).await??;
            }
            return Ok(end.unwrap_or(End::Shutdown));
        }
        while !items.is_empty() {
            let count = items.iter().take_while(|item| item.bytes() <= LARGE_BYTES).count().max(1);
            timeout(WRITE_TIMEOUT, write_all(&mut writer, &items[..count])).await??;
            items.drain(..count);
        }
    }
}

async fn write_all(writer: &mut (impl AsyncWrite + Unpin), items: &[Outgoing]) -> io::Result<()> {
    let parts = items.iter().flat_map(|item| [&item.head[..], &item.body]);
    let mut parts = Vec::from_iter(parts.filter(|part| !part.is_empty()).map(IoSlice::new));
    let mut rest = &mut parts[..];
    while !rest.is_empty() {
        match writer.write_vectored(rest).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut rest, written),
        }
    }
    writer.flush().await
}
