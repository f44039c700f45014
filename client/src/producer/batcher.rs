//! Sends submitted messages in batches, in the background.

use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::FutureExt;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot},
    task::JoinSet,
};

use super::{
    lanes::{BatchLimits, Lane, Lanes},
    receipt::{SendReceipt, receipt},
    sender::{Batch, BatchSender},
};
use crate::Error;

/// Large enough to amortize the call, and small enough for one command of the log.
const BATCH: BatchLimits = BatchLimits { messages: 256, bytes: 512 << 10, in_flight: 16 };
/// Capacity of the channel to the batching task.
const QUEUE_CAPACITY: usize = 4096;
/// Bytes per semaphore permit, because a semaphore holds only about 2^29 permits.
const BYTES_PER_PERMIT: usize = 64;

/// The destination of a send's result.
pub(super) enum Completion {
    Channel(oneshot::Sender<Result<SendReceipt, Error>>),
    Callback(Box<dyn FnOnce(Result<SendReceipt, Error>) + Send>),
}

impl Completion {
    fn complete(self, result: Result<SendReceipt, Error>) {
        match self {
            // The caller may have dropped the future.
            Self::Channel(tx) => drop(tx.send(result)),
            Self::Callback(call) => call(result),
        }
    }
}

struct Item {
    encoded: Bytes,
    pending: PendingSend,
}

/// A submitted message that awaits its result.
struct PendingSend {
    message_id: String,
    done: Completion,
    _permits: Permits,
}

/// A message's share of the in-flight limits, held until its result is known.
struct Permits {
    _message: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

struct Submitted {
    lane: Lane,
    item: Item,
}

/// The result of [`Producer::submit`](crate::Producer::submit). Dropping it does not cancel the
/// send.
#[must_use = "the message is sent anyway, but only this future reports whether it was stored"]
#[derive(Debug)]
pub struct SendFuture(oneshot::Receiver<Result<SendReceipt, Error>>);

impl Future for SendFuture {
    type Output = Result<SendReceipt, Error>;

    fn poll(mut self: std::pin::Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|result| {
            // The batching task was dropped with the runtime.
            result.unwrap_or_else(|_| Err(Error::AfterUnknown { last: Box::new(Error::Closed) }))
        })
    }
}

impl SendFuture {
    pub(super) fn new() -> (Completion, Self) {
        let (tx, rx) = oneshot::channel();
        (Completion::Channel(tx), Self(rx))
    }
}

/// A handle to the batching task. When it is dropped, the task finishes the submitted messages and
/// ends.
pub(super) struct Batcher {
    submit: mpsc::Sender<Submitted>,
    messages: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    max_messages: usize,
    max_units: usize,
}

impl Batcher {
    pub(super) fn start(
        sender: Arc<BatchSender>,
        max_attempts: u32,
        streamed: bool,
        max_messages: usize,
        max_bytes: usize,
    ) -> Self {
        let (submit, submitted) = mpsc::channel(QUEUE_CAPACITY);
        tokio::spawn(run(sender, max_attempts, streamed, submitted));
        let max_units = (max_bytes / BYTES_PER_PERMIT).clamp(1, Semaphore::MAX_PERMITS);
        let max_messages = max_messages.clamp(1, Semaphore::MAX_PERMITS);
        Self {
            submit,
            messages: Arc::new(Semaphore::new(max_messages)),
            bytes: Arc::new(Semaphore::new(max_units)),
            max_messages,
            max_units,
        }
    }

    /// Queues a message. At the in-flight limit it waits, or fails if `wait` is false.
    pub(super) async fn submit(
        &self,
        lane: Lane,
        message_id: String,
        encoded: Bytes,
        done: Completion,
        wait: bool,
    ) -> Result<(), Error> {
        let units = (encoded.len() / BYTES_PER_PERMIT + 1).min(self.max_units);
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        let messages = Arc::clone(&self.messages);
        let bytes = Arc::clone(&self.bytes);
        let full = || Error::Overloaded { in_flight: self.max_messages };
        let (message, bytes) = if wait {
            let message = messages.acquire_owned().await.map_err(|_| Error::Closed)?;
            (message, bytes.acquire_many_owned(units).await.map_err(|_| Error::Closed)?)
        } else {
            let message = messages.try_acquire_owned().map_err(|_| full())?;
            (message, bytes.try_acquire_many_owned(units).map_err(|_| full())?)
        };
        let permits = Permits { _message: message, _bytes: bytes };
        let item = Item { encoded, pending: PendingSend { message_id, done, _permits: permits } };
        self.submit.send(Submitted { lane, item }).await.map_err(|_| Error::Closed)
    }

    /// Waits until all messages submitted so far have a result.
    pub(super) async fn flush(&self) {
        let all = u32::try_from(self.max_messages).unwrap_or(u32::MAX);
        // A permit is held only until its batch completes, and the semaphore is never closed.
        drop(self.messages.acquire_many(all).await);
    }
}

impl fmt::Debug for Batcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let free = self.messages.available_permits();
        f.debug_struct("Batcher").field("in_flight", &(self.max_messages - free)).finish()
    }
}

async fn run(
    sender: Arc<BatchSender>,
    max_attempts: u32,
    streamed: bool,
    mut submitted: mpsc::Receiver<Submitted>,
) {
    let mut lanes: Lanes<Item> = Lanes::new(BATCH);
    let mut in_flight: JoinSet<Lane> = JoinSet::new();
    let mut received = Vec::with_capacity(BATCH.messages);
    let mut open = true;
    while open || !in_flight.is_empty() {
        tokio::select! {
            count = submitted.recv_many(&mut received, BATCH.messages), if open => {
                open = count > 0;
                for Submitted { lane, item } in received.drain(..) {
                    let bytes = item.encoded.len();
                    lanes.push(lane, item, bytes);
                }
            }
            Some(ended) = in_flight.join_next() => match ended {
                Ok(lane) => lanes.done(&lane),
               // Unreachable: a batch task neither panics nor is cancelled.
                Err(error) => tracing::error!(%error, "a batch ended early"),
            },
        }
        while let Some((lane, items)) = lanes.next() {
            let sender = Arc::clone(&sender);
            in_flight.spawn(async move {
                send(&sender, &lane, items, max_attempts, streamed).await;
                lane
            });
        }
    }
}

async fn send(
    sender: &BatchSender,
    lane: &Lane,
    items: Vec<Item>,
    max_attempts: u32,
    streamed: bool,
) {
    let (messages, pending_sends): (Vec<_>, Vec<_>) =
        items.into_iter().map(|item| (item.encoded, item.pending)).unzip();
    let batch = Batch {
        topic: lane.topic.clone(),
        messages,
        queue: lane.queue,
        max_attempts,
        repeatable: true,
        streamed,
    };
    let (results, error) = sender.send_batch(&batch).await;
    let mut pending_sends = pending_sends.into_iter();
    for (entries, address) in results {
        for (entry, mut pending) in entries.into_iter().zip(&mut pending_sends) {
            let message_id = std::mem::take(&mut pending.message_id);
            complete(pending, receipt(address.as_str(), message_id, entry));
        }
    }
    if let Some(error) = error {
        pending_sends.for_each(|pending| complete(pending, Err(error.clone())));
    }
}

/// Catches a panic of the callback, so that the rest of the batch still gets its results.
fn complete(pending: PendingSend, result: Result<SendReceipt, Error>) {
    let done = std::panic::AssertUnwindSafe(|| pending.done.complete(result));
    if std::panic::catch_unwind(done).is_err() {
        tracing::error!("a send callback panicked");
    }
}
