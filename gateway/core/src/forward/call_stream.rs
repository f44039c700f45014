//! Multiplexes short calls to one leader over a stream. Those that are ready together travel in one
//! frame, which costs far less than a gRPC call for each.
//!
//! No call waits for the stream: while it is not open, they are unary.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt, TryStreamExt, future::ready, stream::BoxStream};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use proto::BrokerName;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, transport::Channel};
use tracing::debug;

use crate::Caller;

/// Capacity of the queue of calls waiting to be written.
const QUEUED_CALLS: usize = 1024;
/// Maximum calls in one gRPC message.
const FRAME_CALLS: usize = 64;
/// Delay between attempts to open the stream.
const REOPEN_AFTER: Duration = Duration::from_secs(1);

/// The frames of results, each with the id of its call.
pub(super) type Results<T> = BoxStream<'static, Result<Vec<(u64, Result<T, Status>)>, Status>>;

/// A streaming RPC that carries calls of one kind.
pub(super) trait Streamed: 'static {
    type Request: Message;
    /// A request with its caller.
    type Call: Send;
    type Response: Send;
    /// A larger request would delay the others, and gets a unary call.
    const REQUEST_BYTES: usize = 128 << 10;

    /// `None` if the request needs a unary call.
    fn call(caller: &Caller, group: &BrokerName, request: &Self::Request) -> Option<Self::Call>;

    fn open(
        channel: Channel,
        frames: impl Stream<Item = Vec<(u64, Self::Call)>> + Send + 'static,
    ) -> impl Future<Output = Result<Results<Self::Response>, Status>> + Send;
}

type Reply<S> = oneshot::Sender<Result<<S as Streamed>::Response, Status>>;
type Queued<S> = (<S as Streamed>::Call, Reply<S>);
/// The calls that were written and await a result; `None` once the stream has ended.
type Written<S> = Mutex<Option<BTreeMap<u64, Reply<S>>>>;

/// Dropping it ends the stream, after the results of the calls in flight.
pub(super) struct CallStream<S: Streamed>(Arc<Mutex<State<S>>>);

enum State<S: Streamed> {
    New,
    Opening,
    Open(mpsc::Sender<Queued<S>>),
    Ended(Instant),
}

impl<S: Streamed> CallStream<S> {
    /// `None` if the leader has certainly not read the request, which then needs a unary call.
    pub(super) async fn call(
        &self,
        channel: &Channel,
        caller: &Caller,
        group: &BrokerName,
        request: &S::Request,
    ) -> Option<Result<S::Response, Status>> {
        if request.encoded_len() > S::REQUEST_BYTES {
            return None;
        }
        let queue = self.queue(channel)?;
        let (reply, result) = oneshot::channel();
        queue.send((S::call(caller, group, request)?, reply)).await.ok()?;
        result.await.ok()
    }

    fn queue(&self, channel: &Channel) -> Option<mpsc::Sender<Queued<S>>> {
        let mut state = lock(&self.0);
        match &*state {
            State::Open(queue) => return Some(queue.clone()),
            State::Opening => {}
            State::Ended(at) if at.elapsed() < REOPEN_AFTER => {}
            State::New | State::Ended(_) => {
                *state = State::Opening;
                tokio::spawn(run(channel.clone(), Arc::downgrade(&self.0)));
            }
        }
        None
    }
}

impl<S: Streamed> Default for CallStream<S> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State::New)))
    }
}

impl<S: Streamed> fmt::Debug for CallStream<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallStream").finish_non_exhaustive()
    }
}

/// Bounded by the connection's keep-alive.
async fn run<S: Streamed>(channel: Channel, state: Weak<Mutex<State<S>>>) {
    let set = |next| state.upgrade().map(|state| *lock(&state) = next);
    let (queue, queued) = mpsc::channel(QUEUED_CALLS);
    let written = Arc::new(Mutex::new(Some(BTreeMap::new())));
    let register = Arc::clone(&written);
    let mut next_id = 0;
    let frames = ReceiverStream::new(queued)
        .ready_chunks(FRAME_CALLS)
        .scan((), move |(), chunk| ready(frame::<S>(chunk, &register, &mut next_id)));
    let ended = match S::open(channel, frames).await {
        Ok(results) => {
            set(State::Open(queue));
            read::<S>(results, &written).await
        }
        Err(status) => Err(status),
    };
    set(State::Ended(Instant::now()));
    let pending = lock(&written).take().unwrap_or_default();
    if let Err(status) = ended {
        debug!(%status, "a stream of forwarded calls failed");
        for reply in pending.into_values() {
            let _ = reply.send(Err(Status::unavailable("the stream of forwarded calls broke")));
        }
    }
}

fn frame<S: Streamed>(
    chunk: Vec<Queued<S>>,
    written: &Written<S>,
    next_id: &mut u64,
) -> Option<Vec<(u64, S::Call)>> {
    let mut written = lock(written);
    let written = written.as_mut()?;
    let wanted = chunk.into_iter().filter(|(_, reply)| !reply.is_closed());
    let calls = wanted.map(|(call, reply)| {
        *next_id += 1;
        written.insert(*next_id, reply);
        (*next_id, call)
    });
    Some(calls.collect())
}

async fn read<S: Streamed>(
    mut results: Results<S::Response>,
    written: &Written<S>,
) -> Result<(), Status> {
    while let Some(frame) = results.try_next().await? {
        let mut written = lock(written);
        for (id, result) in frame {
            if let Some(reply) = written.as_mut().and_then(|written| written.remove(&id)) {
                // The call may have timed out.
                let _ = reply.send(result);
            }
        }
    }
    Ok(())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
