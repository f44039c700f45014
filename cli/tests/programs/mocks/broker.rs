//! An in-memory broker that delivers each message once, or loses or duplicates some.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use prost::Message;
use proto::{
    SendMessageRequest,
    mock::{MessagingMock, ResponseStream, RpcResult},
    v2,
};
use tokio::{sync::Notify, time};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, transport::Server};

use super::loopback::LoopbackServer;

#[derive(Clone, Debug, Default)]
pub(crate) struct FakeBroker(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    messages: Mutex<Messages>,
    new: Notify,
    /// Every nth message is acknowledged and dropped; 0 keeps all.
    lose_each: u64,
    /// Every nth message is delivered twice.
    repeat_each: u64,
    /// How long a response stream stays open after its last message.
    linger: Duration,
}

#[derive(Debug, Default)]
struct Messages {
    waiting: VecDeque<v2::Message>,
    taken: u64,
    acknowledged: u64,
    by_queue: [u64; 2],
}

/// A [`FakeBroker`] that serves until this is dropped.
pub(crate) struct RunningBroker {
    pub(crate) address: String,
    pub(crate) broker: FakeBroker,
    _server: LoopbackServer,
}

impl FakeBroker {
    pub(crate) fn serve(lose_each: u64, repeat_each: u64) -> RunningBroker {
        Self(Arc::new(Inner { lose_each, repeat_each, ..Inner::default() })).start()
    }

    /// A broker whose response streams stay open for `linger` after their messages.
    pub(crate) fn serve_lingering(linger: Duration) -> RunningBroker {
        Self(Arc::new(Inner { linger, ..Inner::default() })).start()
    }

    fn start(self) -> RunningBroker {
        let service = self.clone().into_server();
        let server = LoopbackServer::start(|listener| {
            Server::builder()
                .add_service(service)
                .serve_with_incoming(TcpListenerStream::new(listener))
        });
        RunningBroker { address: server.address.clone(), broker: self, _server: server }
    }

    /// The number of acknowledged messages.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.0.messages.lock().unwrap().acknowledged
    }

    /// The number of messages sent to each of the two queues.
    pub(crate) fn by_queue(&self) -> [u64; 2] {
        self.0.messages.lock().unwrap().by_queue
    }

    fn put(&self, message: v2::Message) {
        let queue = message.system_properties.as_ref().unwrap().queue_id;
        let mut messages = self.0.messages.lock().unwrap();
        messages.by_queue[usize::try_from(queue).unwrap()] += 1;
        messages.taken += 1;
        let is_each = |each: u64| each != 0 && messages.taken.is_multiple_of(each);
        let copies = match (is_each(self.0.lose_each), is_each(self.0.repeat_each)) {
            (true, _) => 0,
            (false, true) => 2,
            (false, false) => 1,
        };
        messages.waiting.extend(std::iter::repeat_n(message, copies));
        drop(messages);
        self.0.new.notify_one();
    }

    async fn take(&self, most: usize, wait: Duration) -> Vec<v2::Message> {
        let deadline = time::Instant::now() + wait;
        loop {
            {
                let waiting = &mut self.0.messages.lock().unwrap().waiting;
                if !waiting.is_empty() {
                    let count = most.min(waiting.len());
                    return waiting.drain(..count).collect();
                }
            }
            if time::timeout_at(deadline, self.0.new.notified()).await.is_err() {
                return Vec::new();
            }
        }
    }
}

fn status(code: v2::Code) -> v2::Status {
    v2::Status { code: code as i32, message: code.as_str_name().into() }
}

#[tonic::async_trait]
impl MessagingMock for FakeBroker {
    async fn query_route(
        &self,
        request: Request<v2::QueryRouteRequest>,
    ) -> RpcResult<v2::QueryRouteResponse> {
        let queue = |id| v2::MessageQueue {
            topic: request.get_ref().topic.clone(),
            id,
            permission: v2::Permission::ReadWrite as i32,
            broker: Some(v2::Broker { name: "broker-a".into(), id: 0, endpoints: None }),
            accept_message_types: vec![v2::MessageType::Normal as i32],
        };
        Ok(Response::new(v2::QueryRouteResponse {
            status: Some(status(v2::Code::Ok)),
            message_queues: vec![queue(0), queue(1)],
        }))
    }

    async fn send_message(
        &self,
        request: Request<SendMessageRequest>,
    ) -> RpcResult<v2::SendMessageResponse> {
        let mut entries = Vec::new();
        for encoded in request.into_inner().messages {
            let message = v2::Message::decode(encoded).unwrap();
            let message_id = message.system_properties.as_ref().unwrap().message_id.clone();
            self.put(message);
            entries.push(v2::SendResultEntry {
                status: Some(status(v2::Code::Ok)),
                message_id,
                ..Default::default()
            });
        }
        let status = Some(status(v2::Code::Ok));
        Ok(Response::new(v2::SendMessageResponse { status, entries }))
    }

    async fn receive_message(
        &self,
        request: Request<v2::ReceiveMessageRequest>,
    ) -> RpcResult<ResponseStream<v2::ReceiveMessageResponse>> {
        use v2::receive_message_response::Content;
        let request = request.into_inner();
        let most = usize::try_from(request.batch_size).unwrap();
        let wait = proto::clock::duration(&request.long_polling_timeout.unwrap()).unwrap();
        let messages = self.take(most, wait).await;
        let code = if messages.is_empty() { v2::Code::MessageNotFound } else { v2::Code::Ok };
        let linger = if messages.is_empty() { Duration::ZERO } else { self.0.linger };
        let mut parts = vec![Content::Status(status(code))];
        for mut message in messages {
            message.system_properties.as_mut().unwrap().receipt_handle = Some("handle".into());
            parts.push(Content::Message(message.encode_to_vec().into()));
        }
        let parts = parts
            .into_iter()
            .map(|content| Ok(v2::ReceiveMessageResponse { content: Some(content) }));
        let end = futures::stream::once(time::sleep(linger)).filter_map(async |()| None);
        Ok(Response::new(Box::pin(futures::stream::iter(parts).chain(end))))
    }

    async fn ack_message(
        &self,
        request: Request<v2::AckMessageRequest>,
    ) -> RpcResult<v2::AckMessageResponse> {
        let entry = |entry: v2::AckMessageEntry| v2::AckMessageResultEntry {
            message_id: entry.message_id,
            receipt_handle: entry.receipt_handle,
            status: Some(status(v2::Code::Ok)),
        };
        let entries: Vec<_> = request.into_inner().entries.into_iter().map(entry).collect();
        self.0.messages.lock().unwrap().acknowledged += entries.len() as u64;
        let status = Some(status(v2::Code::Ok));
        Ok(Response::new(v2::AckMessageResponse { status, entries }))
    }
}
