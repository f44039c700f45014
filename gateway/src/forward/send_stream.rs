//! Multiplexes the sends to one leader over a stream, which costs far less than a call for each.
//!
//! No send waits for the stream: while it is not open, as with an older leader, sends use unary
//! calls.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt, future::ready};
use prost::Message as _;
use proto::{
    BrokerName, SendMessageRequest,
    clock::millis,
    forward::{self, Sends, forward_client::ForwardClient, result::Outcome},
    limits::GRPC_BYTES,
    v2::SendMessageResponse,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, metadata::MetadataMap, transport::Channel};
use tracing::debug;

use crate::{Caller, auth::Access};

/// Capacity of the queue of sends waiting to be written.
const QUEUED_SENDS: usize = 1024;
/// Maximum sends in one gRPC message.
const FRAME_SENDS: usize = 64;
/// A larger send would delay the others, and gets a call of its own.
const SEND_BYTES: usize = 128 << 10;
/// Delay between attempts to open the stream.
const REOPEN_AFTER: Duration = Duration::from_secs(1);

type Reply = oneshot::Sender<Result<SendMessageResponse, Status>>;
type Queued = (forward::Send, Reply);
/// The sends that were written and await a result; `None` once the stream has ended.
type Written = Mutex<Option<BTreeMap<u64, Reply>>>;

/// Dropping it ends the stream, after the results of the sends in flight.
#[derive(Debug, Default)]
pub(crate) struct SendStream(Arc<Mutex<State>>);

#[derive(Debug, Default)]
enum State {
    #[default]
    New,
    Opening,
    Open(mpsc::Sender<Queued>),
    Ended(Instant),
}

impl SendStream {
    /// `None` if the leader has certainly not read the send, which then needs a unary call.
    pub(crate) async fn send(
        &self,
        channel: &Channel,
        (caller, group): (&Caller, &BrokerName),
        request: &SendMessageRequest,
    ) -> Option<Result<SendMessageResponse, Status>> {
        if request.messages.iter().map(Bytes::len).sum::<usize>() > SEND_BYTES {
            return None;
        }
        let queue = self.queue(channel)?;
        let grant = caller.access.as_ref().and_then(Access::grant);
        let send = forward::Send {
            id: 0,
            messages: request.messages.clone(),
            timeout_ms: millis(caller.remaining(Instant::now())),
            broker_name: group.as_str().to_owned(),
            client_id: caller.client_id.as_ref()?.as_str().to_owned(),
            language: caller.language.into(),
            grant: grant.map(|grant| grant.encode_to_vec().into()),
        };
        let (reply, result) = oneshot::channel();
        queue.send((send, reply)).await.ok()?;
        result.await.ok()
    }

    fn queue(&self, channel: &Channel) -> Option<mpsc::Sender<Queued>> {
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

/// Bounded by the connection's keep-alive.
async fn run(channel: Channel, state: Weak<Mutex<State>>) {
    let set = |next| state.upgrade().map(|state| *lock(&state) = next);
    let (queue, queued) = mpsc::channel(QUEUED_SENDS);
    let written = Arc::new(Mutex::new(Some(BTreeMap::new())));
    let (register, mut next_id) = (Arc::clone(&written), 0);
    let frames = ReceiverStream::new(queued)
        .ready_chunks(FRAME_SENDS)
        .scan((), move |(), chunk| ready(frame(chunk, &register, &mut next_id)));
    let mut client = ForwardClient::new(channel).max_decoding_message_size(GRPC_BYTES);
    let ended = match client.open(frames).await {
        Ok(results) => {
            set(State::Open(queue));
            read(results.into_inner(), &written).await
        }
        Err(status) => Err(status),
    };
    set(State::Ended(Instant::now()));
    let pending = lock(&written).take().unwrap_or_default();
    if let Err(status) = ended {
        debug!(%status, "the stream of forwarded sends failed");
        for reply in pending.into_values() {
            let _ = reply.send(Err(Status::unavailable("the stream of forwarded sends broke")));
        }
    }
}

fn frame(chunk: Vec<Queued>, written: &Written, next_id: &mut u64) -> Option<Sends> {
    let mut written = lock(written);
    let written = written.as_mut()?;
    let wanted = chunk.into_iter().filter(|(_, reply)| !reply.is_closed());
    let sends = wanted.map(|(send, reply)| {
        *next_id += 1;
        written.insert(*next_id, reply);
        forward::Send { id: *next_id, ..send }
    });
    Some(Sends { sends: sends.collect() })
}

async fn read(mut results: Streaming<forward::Results>, written: &Written) -> Result<(), Status> {
    while let Some(frame) = results.message().await? {
        let mut written = lock(written);
        for forward::Result { id, outcome } in frame.results {
            if let Some(reply) = written.as_mut().and_then(|written| written.remove(&id)) {
                // The send may have timed out.
                let _ = reply.send(result(outcome));
            }
        }
    }
    Ok(())
}

fn result(outcome: Option<Outcome>) -> Result<SendMessageResponse, Status> {
    match outcome {
        Some(Outcome::Response(response)) => Ok(response),
        Some(Outcome::Error(forward::Error { code, message, metadata })) => {
            let headers = http::HeaderMap::try_from(&metadata).unwrap_or_default();
            Err(Status::with_metadata(
                Code::from(code),
                message,
                MetadataMap::from_headers(headers),
            ))
        }
        None => Err(Status::unavailable("a result without an outcome")),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}
