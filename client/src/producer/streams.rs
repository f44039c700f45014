//! Produce streams, which multiplex sends over one call if the server supports them.

use std::{
    collections::HashMap,
    pin::pin,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use proto::{
    SendMessageRequest, limits,
    produce::{Results, Send as SendOne, Sends, produce_client::ProduceClient},
    v2::SendMessageResponse,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::{Error, address::Address, client::Client};

/// Maximum number of sends queued for the writer.
const QUEUE_CAPACITY: usize = 1024;
/// Maximum number of sends per gRPC message.
const MAX_BATCH: usize = 64;
/// Maximum bytes per gRPC message, unless its first send is larger: far below the server's limit,
/// and cheap to allocate.
const MAX_BATCH_BYTES: usize = 256 << 10;
/// Maximum number of gRPC messages queued for the connection.
const OUTGOING_CAPACITY: usize = 4;
/// Delay before a server without streams is probed again: it may have been upgraded.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// The stream's deadline, which the protocol requires. After it, a new stream is opened.
const STREAM_DEADLINE: Duration = Duration::from_secs(365 * 24 * 3600);
/// Extra time for the response to arrive.
const RESPONSE_MARGIN: Duration = Duration::from_millis(500);

type PendingResponses = Arc<Mutex<HashMap<u64, oneshot::Sender<SendMessageResponse>>>>;

/// The streams of one producer, by address.
#[derive(Debug, Default)]
pub(super) struct Streams {
    open: Mutex<HashMap<Address, Opened>>,
    offered: AtomicBool,
}

/// A stream that is open or opening, or the error of opening it.
#[derive(Clone, Debug)]
struct Opened {
    since: Instant,
    /// Concurrent callers share one attempt to open it.
    stream: Shared<BoxFuture<'static, Result<Stream, Error>>>,
}

impl Opened {
    /// Whether to use this entry instead of opening a new stream.
    fn is_usable(&self) -> bool {
        match self.stream.peek() {
            None => true,
            Some(Ok(stream)) => !stream.submit.is_closed(),
            Some(Err(Error::NoStreams { .. })) => self.since.elapsed() < PROBE_INTERVAL,
            Some(Err(_)) => false,
        }
    }
}

#[derive(Clone, Debug)]
struct Stream {
    submit: mpsc::Sender<SendOne>,
    responses: PendingResponses,
    next: Arc<AtomicU64>,
}

impl Streams {
    /// Sends one request and waits for its response.
    pub(super) async fn send(
        &self,
        client: &Arc<Client>,
        address: &Address,
        broker_name: &str,
        request: SendMessageRequest,
        wait: Duration,
    ) -> Result<SendMessageResponse, Error> {
        let start = Instant::now();
        let opened = self.opened(client, address);
        let result = match opened.stream.clone().await {
            Ok(stream) => stream.send(address, broker_name, request, wait).await,
            Err(error) => Err(error),
        };
        match &result {
            Ok(_) => {
                self.offered.store(true, Ordering::Relaxed);
                client.record_success(address, start.elapsed());
            }
            Err(Error::NoStreams { .. }) => {}
            Err(_) => {
                client.record_failure(address);
                self.forget(address, &opened);
            }
        }
        result
    }

    /// Whether any server of this producer has offered produce streams.
    pub(super) fn were_offered(&self) -> bool {
        self.offered.load(Ordering::Relaxed)
    }

    /// Whether the server at an address offers produce streams.
    pub(super) async fn probe(
        &self,
        client: &Arc<Client>,
        address: &Address,
    ) -> Result<bool, Error> {
        match self.opened(client, address).stream.await {
            Ok(_) => {
                self.offered.store(true, Ordering::Relaxed);
                Ok(true)
            }
            Err(Error::NoStreams { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the stream to an address, opening it if necessary. Does not block other addresses.
    fn opened(&self, client: &Arc<Client>, address: &Address) -> Opened {
        let mut streams = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = streams.get(address).filter(|known| known.is_usable()) {
            return known.clone();
        }
        let client = Arc::clone(client);
        let to = address.clone();
        // A separate task, so that it continues if the first caller is cancelled.
        let opening = tokio::spawn(async move { open(&client, &to).await });
        let stream = async move { opening.await.unwrap_or(Err(Error::Closed)) }.boxed().shared();
        let opened = Opened { since: Instant::now(), stream };
        streams.insert(address.clone(), opened.clone());
        opened
    }

    /// Removes the stream, unless it has been replaced meanwhile.
    fn forget(&self, address: &Address, opened: &Opened) {
        let mut streams = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if streams.get(address).is_some_and(|known| known.stream.ptr_eq(&opened.stream)) {
            streams.remove(address);
        }
    }
}

async fn open(client: &Client, address: &Address) -> Result<Stream, Error> {
    proto::net::first_lookup(address.as_str()).await;
    let (outgoing, messages) = mpsc::channel(OUTGOING_CAPACITY);
    let mut rpc = ProduceClient::new(client.pool.channel(address)?)
        .max_decoding_message_size(limits::GRPC_BYTES)
        .max_encoding_message_size(limits::GRPC_BYTES);
    let wait = client.config.request_timeout;
    let opened = rpc.open(client.request(ReceiverStream::new(messages), STREAM_DEADLINE));
    let opened = timeout(wait, opened).await;
    let opened = opened
        // Nothing has been sent over it yet.
        .map_err(|_| Status::unavailable("a produce stream was not opened in time"))
        .and_then(|opened| opened)
        .map_err(|status| match status.code() {
            Code::Unimplemented => Error::NoStreams { address: address.to_string() },
            _ => Error::transport(address.as_str(), status),
        })?;
    let (submit, submitted) = mpsc::channel(QUEUE_CAPACITY);
    let responses = PendingResponses::default();
    let writer = write(submitted, outgoing);
    let reader = read(opened.into_inner(), Arc::clone(&responses));
    let waiting = Arc::clone(&responses);
    tokio::spawn(async move {
        let mut reader = pin!(reader);
        tokio::select! {
            () = reader.as_mut() => {}
            // No more sends follow, but earlier responses may still be unread.
            () = writer => {
                let _ = timeout(RESPONSE_MARGIN, reader).await;
            }
        }
        // Dropping the senders wakes all waiters.
        waiting.lock().unwrap_or_else(PoisonError::into_inner).clear();
    });
    Ok(Stream { submit, responses, next: Arc::default() })
}

impl Stream {
    async fn send(
        &self,
        address: &Address,
        broker_name: &str,
        request: SendMessageRequest,
        wait: Duration,
    ) -> Result<SendMessageResponse, Error> {
        let broken = || {
            let status = Status::unavailable("the produce stream broke");
            Error::Transport { address: address.to_string(), status: Box::new(status) }
        };
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (responder, response) = oneshot::channel();
        self.responses.lock().unwrap_or_else(PoisonError::into_inner).insert(id, responder);
        let forget = PendingGuard { responses: &self.responses, id };
        let timeout_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let broker_name = broker_name.to_owned();
        let one = SendOne { id, messages: request.messages, timeout_ms, broker_name };
        let exchange = async {
            self.submit.send(one).await.map_err(|_| broken())?;
            // The reader may have cleared the table before this entry was inserted.
            if self.submit.is_closed() {
                return Err(broken());
            }
            response.await.map_err(|_| broken())
        };
        let result = timeout(wait + RESPONSE_MARGIN, exchange).await;
        drop(forget);
        result
            .unwrap_or_else(|_| Err(Error::Timeout { address: address.to_string(), waited: wait }))
    }
}

/// Removes a send's entry from the response table when it is dropped.
struct PendingGuard<'a> {
    responses: &'a PendingResponses,
    id: u64,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.responses.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.id);
    }
}

async fn write(mut submitted: mpsc::Receiver<SendOne>, outgoing: mpsc::Sender<Sends>) {
    let mut left = None;
    loop {
        let first = match left.take() {
            Some(one) => one,
            None => match submitted.recv().await {
                Some(one) => one,
                None => return,
            },
        };
        let mut bytes = size(&first);
        let mut sends = vec![first];
        while left.is_none() && sends.len() < MAX_BATCH {
            let Ok(one) = submitted.try_recv() else { break };
            bytes += size(&one);
            if bytes <= MAX_BATCH_BYTES {
                sends.push(one);
            } else {
                left = Some(one);
            }
        }
        if outgoing.send(Sends { sends }).await.is_err() {
            return;
        }
    }
}

fn size(one: &SendOne) -> usize {
    one.messages.iter().map(Bytes::len).sum()
}

async fn read(mut results: Streaming<Results>, responses: PendingResponses) {
    while let Ok(Some(Results { results })) = results.message().await {
        let mut responses = responses.lock().unwrap_or_else(PoisonError::into_inner);
        for result in results {
            if let Some(responder) = responses.remove(&result.id) {
                // The caller may have timed out.
                let _ = responder.send(result.response.unwrap_or_default());
            }
        }
    }
}
