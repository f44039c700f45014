//! A produce stream, which batches sends into the gRPC messages of one call.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use proto::{
    SendMessageRequest, limits,
    produce::{Results, Send as SendOne, Sends, produce_client::ProduceClient},
    v2::SendMessageResponse,
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Streaming, transport::Channel};

/// Maximum number of sends queued for the writer.
const QUEUE_CAPACITY: usize = 1024;
/// Maximum number of sends per gRPC message.
const MAX_BATCH: usize = 64;
/// Maximum number of gRPC messages queued for the connection.
const OUTGOING_CAPACITY: usize = 4;

type PendingResponses = Arc<Mutex<HashMap<u64, oneshot::Sender<SendMessageResponse>>>>;
type Submitted = (SendMessageRequest, oneshot::Sender<SendMessageResponse>);

/// One produce stream; clones share it.
#[derive(Clone, Debug)]
pub(super) struct ProduceStream {
    submit: mpsc::Sender<Submitted>,
}

impl ProduceStream {
    /// Opens a stream on `channel`. `request` adds the client's headers. The stream ends when the
    /// last clone is dropped.
    pub(super) async fn open(
        channel: Channel,
        timeout: Duration,
        request: impl FnOnce(ReceiverStream<Sends>) -> Request<ReceiverStream<Sends>>,
    ) -> Result<Self> {
        let (outgoing, messages) = mpsc::channel(OUTGOING_CAPACITY);
        let mut rpc = ProduceClient::new(channel)
            .max_decoding_message_size(limits::GRPC_BYTES)
            .max_encoding_message_size(limits::GRPC_BYTES);
        let request = request(ReceiverStream::new(messages));
        let opened = rpc.open(request).await;
        let results = opened.context("open a produce stream (RaftMQ has them)")?.into_inner();
        let (submit, submitted) = mpsc::channel(QUEUE_CAPACITY);
        let waiting = PendingResponses::default();
        let timeout = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        tokio::spawn(write(submitted, outgoing, Arc::clone(&waiting), timeout));
        tokio::spawn(read(results, waiting));
        Ok(Self { submit })
    }

    /// `None` when the stream has broken.
    pub(super) async fn send(&self, request: SendMessageRequest) -> Option<SendMessageResponse> {
        let (responder, response) = oneshot::channel();
        self.submit.send((request, responder)).await.ok()?;
        response.await.ok()
    }
}

async fn write(
    mut submitted: mpsc::Receiver<Submitted>,
    outgoing: mpsc::Sender<Sends>,
    waiting: PendingResponses,
    timeout_ms: u32,
) {
    let mut next = 0;
    let mut batch = Vec::with_capacity(MAX_BATCH);
    while submitted.recv_many(&mut batch, MAX_BATCH).await > 0 {
        let mut sends = Vec::with_capacity(batch.len());
        {
            let mut waiting = waiting.lock();
            for (request, responder) in batch.drain(..) {
                waiting.insert(next, responder);
                let messages = request.messages;
                sends.push(SendOne { id: next, messages, timeout_ms, ..SendOne::default() });
                next += 1;
            }
        }
        if outgoing.send(Sends { sends }).await.is_err() {
            return;
        }
    }
}

async fn read(mut results: Streaming<Results>, waiting: PendingResponses) {
    while let Some(Ok(Results { results })) = results.next().await {
        let mut waiting = waiting.lock();
        for result in results {
            if let Some(responder) = waiting.remove(&result.id) {
                // The caller may have timed out.
                let _ = responder.send(result.response.unwrap_or_default());
            }
        }
    }
    // Dropping the senders wakes all waiters.
    waiting.lock().clear();
}
