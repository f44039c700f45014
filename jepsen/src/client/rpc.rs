//! A minimal client of the official gRPC protocol, with no retries and no route cache.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto::Credentials;
use proto::v2::messaging_service_client::MessagingServiceClient;
use proto::{admin, v2};
use tonic::service::{Interceptor, interceptor::InterceptedService};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};

use crate::client::outcome::Failure;

/// The deadline of a call other than a long poll, as in the official clients.
pub const DEADLINE: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Larger than any message.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// A client with an id, at one access point.
#[derive(Debug, Clone)]
pub struct Rpc {
    client_id: String,
    address: SocketAddr,
    messaging: MessagingServiceClient<Channel>,
    channel: Channel,
    credentials: Option<Credentials>,
    language: &'static str,
}

/// Signs each request, if there are credentials.
#[derive(Debug, Clone)]
pub struct Signer(Option<Credentials>);

impl Interceptor for Signer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, tonic::Status> {
        if let Some(credentials) = &self.0 {
            credentials.sign(request.metadata_mut());
        }
        Ok(request)
    }
}

/// Calls a method of the messaging service. Returns from the caller on a gRPC error.
macro_rules! call {
    ($rpc:ident.$method:ident($request:expr)) => {
        call!($rpc.$method($request), DEADLINE)
    };
    ($rpc:ident.$method:ident($request:expr), $deadline:expr) => {{
        let response = $rpc.messaging.clone().$method($rpc.request($request, $deadline)).await;
        response.map_err(|error| Failure::of_error(&error))?.into_inner()
    }};
}

impl Rpc {
    /// Connects lazily.
    #[must_use]
    pub fn new(address: SocketAddr) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        Self::with_id(address, &format!("test@{}@{count}", std::process::id()))
    }

    /// A client with the given id, which may also be in use at another access point.
    ///
    /// # Panics
    /// Never: an address makes a valid URI.
    #[must_use]
    pub fn with_id(address: SocketAddr, client_id: &str) -> Self {
        let channel = Endpoint::from_shared(format!("http://{address}"))
            .expect("an address makes a valid URI")
            .connect_timeout(CONNECT_TIMEOUT)
            .connect_lazy();
        let messaging = MessagingServiceClient::new(channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        Self {
            client_id: client_id.to_owned(),
            address,
            messaging,
            channel,
            credentials: None,
            language: "RUST",
        }
    }

    /// Signs all calls with these credentials, except those of [`Self::admin`].
    #[must_use]
    pub fn signing(self, credentials: Option<Credentials>) -> Self {
        Self { credentials, ..self }
    }

    /// Claims to be the official client of another language, such as `GOLANG`.
    #[must_use]
    pub fn in_language(self, language: &'static str) -> Self {
        Self { language, ..self }
    }

    /// A client with the same credentials and another id, on a new connection.
    #[must_use]
    pub fn apart(&self, client_id: &str) -> Self {
        Self::with_id(self.address, client_id).signing(self.credentials.clone())
    }

    /// A client with another id on the same connection, like the clients of one process.
    #[must_use]
    pub fn beside(&self, client_id: &str) -> Self {
        Self { client_id: client_id.to_owned(), ..self.clone() }
    }

    #[must_use]
    pub fn client_id(&self) -> &str {
        &self.client_id
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// A request with the headers that official clients send.
    fn request<T>(&self, message: T, deadline: Duration) -> Request<T> {
        let mut request = Request::new(message);
        let headers = request.metadata_mut();
        headers.insert("x-mq-client-id", self.client_id.parse().expect("ids are ASCII"));
        headers.insert("x-mq-language", self.language.parse().expect("ASCII"));
        headers.insert("x-mq-client-version", "5.0.7".parse().expect("ASCII"));
        if let Some(credentials) = &self.credentials {
            credentials.sign(headers);
        }
        request.set_timeout(deadline);
        request
    }

    /// The access point, in the form that route queries carry.
    fn endpoints(&self) -> v2::Endpoints {
        let host = self.address.ip().to_string();
        let port = i32::from(self.address.port());
        let scheme =
            if self.address.is_ipv4() { v2::AddressScheme::IPv4 } else { v2::AddressScheme::IPv6 };
        v2::Endpoints { scheme: scheme.into(), addresses: vec![v2::Address { host, port }] }
    }

    pub async fn query_route(&self, topic: &str) -> Result<Vec<v2::MessageQueue>, Failure> {
        let request = v2::QueryRouteRequest {
            topic: Some(resource(topic)),
            endpoints: Some(self.endpoints()),
        };
        let response = call!(self.query_route(request));
        ok(response.status.as_ref())?;
        Ok(response.message_queues)
    }

    pub async fn query_assignment(
        &self,
        topic: &str,
        group: &str,
    ) -> Result<Vec<v2::Assignment>, Failure> {
        let request = v2::QueryAssignmentRequest {
            topic: Some(resource(topic)),
            group: Some(resource(group)),
            endpoints: Some(self.endpoints()),
        };
        let response = call!(self.query_assignment(request));
        ok(response.status.as_ref())?;
        Ok(response.assignments)
    }

    /// Sends the messages, and returns one entry for each.
    pub async fn send(
        &self,
        messages: &[v2::Message],
        deadline: Duration,
    ) -> Result<Vec<v2::SendResultEntry>, Failure> {
        let request = v2::SendMessageRequest::of(messages);
        let response = call!(self.send_message(request), deadline);
        ok(response.status.as_ref())?;
        assert_eq!(response.entries.len(), messages.len(), "one entry per message");
        for entry in &response.entries {
            ok(entry.status.as_ref())?;
        }
        Ok(response.entries)
    }

    /// Commits or rolls back a transaction. `Unspecified` means that the producer does not know.
    pub async fn end_transaction(
        &self,
        topic: &str,
        transaction: &str,
        resolution: v2::TransactionResolution,
    ) -> Result<(), Failure> {
        let request = v2::EndTransactionRequest {
            topic: Some(resource(topic)),
            transaction_id: transaction.to_owned(),
            resolution: resolution.into(),
            ..Default::default()
        };
        ok(call!(self.end_transaction(request)).status.as_ref())
    }

    /// Responds to a transaction check.
    pub async fn answer_check(
        &self,
        topic: &str,
        message_id: &str,
        transaction: &str,
        resolution: v2::TransactionResolution,
    ) -> Result<(), Failure> {
        let request = v2::EndTransactionRequest {
            topic: Some(resource(topic)),
            message_id: message_id.to_owned(),
            transaction_id: transaction.to_owned(),
            resolution: resolution.into(),
            source: v2::TransactionSource::SourceServerCheck.into(),
            ..Default::default()
        };
        ok(call!(self.end_transaction(request)).status.as_ref())
    }

    /// Recalls a delayed message, and returns its id.
    pub async fn recall(&self, topic: &str, handle: &str) -> Result<String, Failure> {
        let request = v2::RecallMessageRequest {
            topic: Some(resource(topic)),
            recall_handle: handle.to_owned(),
        };
        let response = call!(self.recall_message(request));
        ok(response.status.as_ref())?;
        Ok(response.message_id)
    }

    /// Receives once, and may return no messages. `poll` is the long-polling timeout.
    pub async fn receive(
        &self,
        mut request: v2::ReceiveMessageRequest,
        poll: Duration,
    ) -> Result<Vec<v2::Message>, Failure> {
        use v2::receive_message_response::Content;

        request.long_polling_timeout = Some(duration(poll));
        let mut stream = call!(self.receive_message(request), poll + DEADLINE);
        let mut messages = Vec::new();
        let mut status = None;
        while let Some(part) = stream.message().await.map_err(|e| Failure::of_error(&e))? {
            match part.content {
                Some(Content::Status(value)) => status = Some(value),
                Some(Content::Message(message)) => messages.push(decode(message)?),
                Some(Content::DeliveryTimestamp(_)) | None => {}
            }
        }
        let code = status.as_ref().map(|status| status.code);
        let success = [v2::Code::Ok, v2::Code::MessageNotFound].map(|code| Some(i32::from(code)));
        if success.contains(&code) {
            Ok(messages)
        } else {
            Err(Failure::of_status(status.as_ref()))
        }
    }

    pub async fn ack(
        &self,
        group: &str,
        topic: &str,
        entries: Vec<v2::AckMessageEntry>,
    ) -> Result<Vec<v2::AckMessageResultEntry>, Failure> {
        let expected = entries.len();
        let request = v2::AckMessageRequest {
            group: Some(resource(group)),
            topic: Some(resource(topic)),
            entries,
        };
        let response = call!(self.ack_message(request));
        if response.entries.len() != expected {
            return Err(Failure::of_status(response.status.as_ref()));
        }
        Ok(response.entries)
    }

    /// Returns the new receipt handle.
    pub async fn change_invisible_duration(
        &self,
        group: &str,
        topic: &str,
        entry: v2::AckMessageEntry,
        invisible: Duration,
    ) -> Result<String, Failure> {
        let request = v2::ChangeInvisibleDurationRequest {
            group: Some(resource(group)),
            topic: Some(resource(topic)),
            receipt_handle: entry.receipt_handle,
            message_id: entry.message_id,
            invisible_duration: Some(duration(invisible)),
            ..Default::default()
        };
        let response = call!(self.change_invisible_duration(request));
        ok(response.status.as_ref())?;
        Ok(response.receipt_handle)
    }

    /// Forwards a message to the dead-letter queue, and returns the response code.
    pub async fn give_up(
        &self,
        group: &str,
        topic: &str,
        entry: v2::AckMessageEntry,
    ) -> Result<i32, Failure> {
        let request = v2::ForwardMessageToDeadLetterQueueRequest {
            group: Some(resource(group)),
            topic: Some(resource(topic)),
            receipt_handle: entry.receipt_handle,
            message_id: entry.message_id,
            ..Default::default()
        };
        let response = call!(self.forward_message_to_dead_letter_queue(request));
        ok(response.status.as_ref())?;
        Ok(v2::Code::Ok.into())
    }

    /// Opens a telemetry stream with `settings`. Returns the server's settings and the stream,
    /// which must stay open for the client to stay registered.
    pub async fn telemetry(
        &self,
        settings: v2::Settings,
    ) -> Result<(v2::Settings, Telemetry), Failure> {
        let (up, queue) = tokio::sync::mpsc::channel(4);
        let command = v2::telemetry_command::Command::Settings(settings);
        let command = v2::TelemetryCommand { status: None, command: Some(command) };
        up.send(command).await.expect("the receiver is in scope");
        let queue = tokio_stream::wrappers::ReceiverStream::new(queue);
        let year = Duration::from_secs(365 * 24 * 3600);
        let mut down = call!(self.telemetry(queue), year);
        let first = tokio::time::timeout(DEADLINE, down.message()).await;
        let first = first.map_err(|_| timed_out())?.map_err(|e| Failure::of_error(&e))?;
        match first.and_then(|c| c.command) {
            Some(v2::telemetry_command::Command::Settings(merged)) => {
                Ok((merged, Telemetry { _up: up, down }))
            }
            other => Err(Failure::Unknown {
                code: 0,
                message: format!("expected settings, got {other:?}"),
            }),
        }
    }

    pub async fn sync_lite_subscription(
        &self,
        request: v2::SyncLiteSubscriptionRequest,
    ) -> Result<(), Failure> {
        ok(call!(self.sync_lite_subscription(request)).status.as_ref())
    }

    pub async fn heartbeat(
        &self,
        group: Option<&str>,
        kind: v2::ClientType,
    ) -> Result<(), Failure> {
        let request = v2::HeartbeatRequest { group: group.map(resource), client_type: kind.into() };
        ok(call!(self.heartbeat(request)).status.as_ref())
    }

    pub async fn notify_client_termination(&self, group: Option<&str>) -> Result<(), Failure> {
        let request = v2::NotifyClientTerminationRequest { group: group.map(resource) };
        ok(call!(self.notify_client_termination(request)).status.as_ref())
    }

    /// Pulls up to 32 messages from `offset`, and returns them with the next offset.
    pub async fn pull(
        &self,
        group: &str,
        queue: &v2::MessageQueue,
        offset: i64,
        wait: Duration,
    ) -> Result<(Vec<v2::Message>, i64), Failure> {
        self.pull_some(group, queue, (offset, 32), wait).await
    }

    /// Like [`Self::pull`], for up to `batch` messages.
    pub async fn pull_some(
        &self,
        group: &str,
        queue: &v2::MessageQueue,
        (offset, batch): (i64, i32),
        wait: Duration,
    ) -> Result<(Vec<v2::Message>, i64), Failure> {
        use v2::pull_message_response::Content;
        let request = v2::PullMessageRequest {
            group: Some(resource(group)),
            message_queue: Some(queue.clone()),
            offset,
            batch_size: batch,
            filter_expression: None,
            long_polling_timeout: Some(duration(wait)),
        };
        let mut parts = call!(self.pull_message(request), wait + DEADLINE);
        let mut status = None;
        let mut messages = Vec::new();
        let mut next = offset;
        while let Some(part) = parts.message().await.map_err(|e| Failure::of_error(&e))? {
            match part.content {
                Some(Content::Status(value)) => status = Some(value),
                Some(Content::Message(message)) => messages.push(decode(message)?),
                Some(Content::NextOffset(value)) => next = value,
                None => {}
            }
        }
        let empty = i32::from(v2::Code::MessageNotFound);
        if status.as_ref().is_none_or(|status| status.code != empty) {
            ok(status.as_ref())?;
        }
        Ok((messages, next))
    }

    pub async fn update_offset(
        &self,
        group: &str,
        queue: &v2::MessageQueue,
        offset: i64,
    ) -> Result<(), Failure> {
        let group = Some(resource(group));
        let message_queue = Some(queue.clone());
        let request = v2::UpdateOffsetRequest { group, message_queue, offset };
        ok(call!(self.update_offset(request)).status.as_ref())
    }

    pub async fn get_offset(&self, group: &str, queue: &v2::MessageQueue) -> Result<i64, Failure> {
        let group = Some(resource(group));
        let message_queue = Some(queue.clone());
        let request = v2::GetOffsetRequest { group, message_queue };
        let response = call!(self.get_offset(request));
        ok(response.status.as_ref())?;
        Ok(response.offset)
    }

    /// The offset at one end of a queue.
    pub async fn query_offset(
        &self,
        queue: &v2::MessageQueue,
        policy: v2::QueryOffsetPolicy,
    ) -> Result<i64, Failure> {
        let request = v2::QueryOffsetRequest {
            message_queue: Some(queue.clone()),
            query_offset_policy: policy.into(),
            timestamp: None,
        };
        let response = call!(self.query_offset(request));
        ok(response.status.as_ref())?;
        Ok(response.offset)
    }

    /// The admin service at the same address, unsigned.
    #[must_use]
    pub fn admin(&self) -> admin::admin_client::AdminClient<Channel> {
        admin::admin_client::AdminClient::new(self.channel.clone())
    }

    /// The same with this client's credentials.
    #[must_use]
    pub fn signed_admin(
        &self,
    ) -> admin::admin_client::AdminClient<InterceptedService<Channel, Signer>> {
        admin::admin_client::AdminClient::new(self.signed_channel())
    }

    /// The connection with this client's credentials, for any service.
    #[must_use]
    pub fn signed_channel(&self) -> InterceptedService<Channel, Signer> {
        InterceptedService::new(self.channel.clone(), Signer(self.credentials.clone()))
    }
}

/// An open telemetry stream.
#[derive(Debug)]
pub struct Telemetry {
    _up: tokio::sync::mpsc::Sender<v2::TelemetryCommand>,
    /// Commands from the server.
    pub down: Streaming<v2::TelemetryCommand>,
}

fn timed_out() -> Failure {
    Failure::Unknown { code: 0, message: "no response within the deadline".into() }
}

fn decode(message: Bytes) -> Result<v2::Message, Failure> {
    let undecodable =
        |error: prost::DecodeError| Failure::Unknown { code: 0, message: error.to_string() };
    v2::Message::decode(message).map_err(undecodable)
}

fn ok(status: Option<&v2::Status>) -> Result<(), Failure> {
    match status {
        Some(status) if status.code == i32::from(v2::Code::Ok) => Ok(()),
        other => Err(Failure::of_status(other)),
    }
}

/// A name without a namespace.
#[must_use]
pub fn resource(name: &str) -> v2::Resource {
    v2::Resource { resource_namespace: String::new(), name: name.to_owned() }
}

/// # Panics
/// If the duration does not fit the protobuf type.
#[must_use]
pub fn duration(duration: Duration) -> prost_types::Duration {
    duration.try_into().expect("durations in tests are short")
}
