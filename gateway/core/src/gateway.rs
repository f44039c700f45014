//! The public, generic handle of an access point, which serves any client request on any node.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering},
};

use futures::stream::BoxStream;
use proto::{
    BrokerName, SendMessageRequest,
    forward::{
        self,
        forward_server::{Forward, ForwardServer},
    },
    produce::{
        self,
        produce_server::{Produce, ProduceServer},
    },
    v2::{
        self,
        messaging_service_server::{MessagingService, MessagingServiceServer},
    },
};
use tokio::task::JoinSet;
use tonic::{Status, Streaming};

use crate::{
    Config, Directory, Hops, Local, PullStream, ReadIndexClient, ReceiveStream, Security,
    access_point::{AccessPoint, State},
    capacity::Capacity,
    clients::{session, telemetry},
    delegate::delegate,
    grpc::limits,
};

/// An access point. Clones share its state; its leader sessions end when the last clone is dropped.
pub struct Gateway<L, D> {
    #[doc(hidden)]
    pub access_point: AccessPoint,
    local: Arc<L>,
    directory: Arc<D>,
}

impl<L: Local, D: Directory> Gateway<L, D> {
    /// Starts the access point, which keeps a session with every leader in the directory. Must be
    /// called within a tokio runtime.
    pub fn start(config: Config, local: L, directory: D) -> Self {
        Self::start_secured(&Security::default(), config, local, directory)
    }

    /// Like [`Self::start`], with this server's security; it also syncs users from the leaders.
    /// Serve it through [`crate::server::Services`], or behind [`crate::Admission`].
    pub fn start_secured(security: &Security, config: Config, local: L, directory: D) -> Self {
        let capacity = local.capacity().unwrap_or_else(Capacity::with_defaults);
        Self::start_limited(security, config, capacity, local, directory)
    }

    /// Like [`Self::start_secured`], with the limits of a node that has no broker.
    pub fn start_limited(
        security: &Security,
        config: Config,
        capacity: Arc<Capacity>,
        local: L,
        directory: D,
    ) -> Self {
        let local = Arc::new(local);
        let directory = Arc::new(directory);
        let access_point = start(security, config, capacity, local.clone(), directory.clone());
        Self { access_point, local, directory }
    }

    /// The `MessagingService` for a tonic server, with its size limits set.
    pub fn service(&self) -> MessagingServiceServer<Self> {
        limits::messaging_server(self.clone())
    }

    /// The service for streamed sends.
    pub fn produce_service(&self) -> ProduceServer<Self> {
        limits::produce_server(self.clone())
    }

    /// The service for the sends that other access points forward.
    pub fn forward_service(&self) -> ForwardServer<Self> {
        limits::forward_server(self.clone())
    }

    /// This node's own broker.
    pub fn local(&self) -> &L {
        &self.local
    }

    /// The directory that this access point routes by.
    pub fn directory(&self) -> &D {
        &self.directory
    }

    /// The number of clients currently known to this access point.
    pub fn clients(&self) -> usize {
        let state = &self.access_point.inner;
        state.registry.lock().len() + state.classic_clients.load(Ordering::Relaxed)
    }

    /// The counter of requests forwarded to other nodes.
    pub fn hops(&self) -> &Hops {
        &self.access_point.inner.forwarder.hops
    }

    /// The budgets of this node.
    pub fn capacity(&self) -> &Capacity {
        &self.access_point.inner.capacity
    }

    /// A client that finds leaders as this access point does.
    pub fn read_index_client(&self) -> ReadIndexClient {
        ReadIndexClient(self.access_point.clone())
    }

    /// Ends all Telemetry streams, so that a graceful shutdown can complete. Clients reopen them on
    /// another node.
    pub fn close(&self) {
        self.access_point.inner.close();
    }
}

/// Ends the connections of all clients in an orderly way, so that they dial again.
pub fn release_clients<L, D>(gateway: &Gateway<L, D>) {
    gateway.access_point.inner.release_clients();
}

/// Sets whether clients are served. If not, those that are connected are released.
pub fn serve_clients<L, D>(gateway: &Gateway<L, D>, serves: bool) {
    let state = &gateway.access_point.inner;
    if state.serves_clients.swap(serves, Ordering::Relaxed) && !serves {
        state.release_clients();
    }
}

/// Sets whether a NameServer sends its clients to their next address. It must be called several
/// times a second, since it does so in cycles.
pub fn divert_clients<L, D>(gateway: &Gateway<L, D>, diverts: bool) {
    let state = &gateway.access_point.inner;
    if state.diversion.update(diverts) {
        state.release_clients();
    }
}

/// Whether this access point is connected to a leader of the broker group.
pub fn has_session<L, D>(gateway: &Gateway<L, D>, group: &BrokerName) -> bool {
    gateway.access_point.inner.sessions.contains(group)
}

/// The number of open remoting connections.
pub fn classic_connections<L, D>(gateway: &Gateway<L, D>) -> usize {
    gateway.access_point.inner.classic_connections.receiver_count()
}

/// Not generic, so that the background tasks are compiled in this crate.
fn start(
    security: &Security,
    config: Config,
    capacity: Arc<Capacity>,
    local: Arc<dyn Local>,
    directory: Arc<dyn Directory>,
) -> AccessPoint {
    let state = Arc::new(State::new(security, config, capacity, local, directory));
    let mut tasks = JoinSet::new();
    tasks.spawn(session::run_all(Arc::clone(&state)));
    tasks.spawn(session::expire(Arc::clone(&state)));
    tasks.spawn(crate::clients::denials::report(Arc::clone(&state)));
    tasks.spawn(crate::directory::prefetch::run(Arc::clone(&state.forwarder.directory)));
    AccessPoint::new(state, tasks)
}

macro_rules! rpcs {
    ($service:ident: $($rpc:ident($request:ty) -> $response:ty;)*) => {
        delegate! {$(
            fn $rpc(this, request: $request) -> $response {
                $service::$rpc(&this.access_point, request)
            }
        )*}
    };
}

impl<L: Local, D: Directory> MessagingService for Gateway<L, D> {
    type TelemetryStream = telemetry::Commands;
    type ReceiveMessageStream = ReceiveStream;
    type PullMessageStream = PullStream;

    rpcs! { MessagingService:
        telemetry(Streaming<v2::TelemetryCommand>) -> Self::TelemetryStream;
        send_message(SendMessageRequest) -> v2::SendMessageResponse;
        receive_message(v2::ReceiveMessageRequest) -> Self::ReceiveMessageStream;
        pull_message(v2::PullMessageRequest) -> Self::PullMessageStream;
        query_route(v2::QueryRouteRequest) -> v2::QueryRouteResponse;
        query_assignment(v2::QueryAssignmentRequest) -> v2::QueryAssignmentResponse;
        heartbeat(v2::HeartbeatRequest) -> v2::HeartbeatResponse;
        notify_client_termination(v2::NotifyClientTerminationRequest)
            -> v2::NotifyClientTerminationResponse;
        ack_message(v2::AckMessageRequest) -> v2::AckMessageResponse;
        change_invisible_duration(v2::ChangeInvisibleDurationRequest)
            -> v2::ChangeInvisibleDurationResponse;
        end_transaction(v2::EndTransactionRequest) -> v2::EndTransactionResponse;
        forward_message_to_dead_letter_queue(v2::ForwardMessageToDeadLetterQueueRequest)
            -> v2::ForwardMessageToDeadLetterQueueResponse;
        recall_message(v2::RecallMessageRequest) -> v2::RecallMessageResponse;
        sync_lite_subscription(v2::SyncLiteSubscriptionRequest) -> v2::SyncLiteSubscriptionResponse;
        update_offset(v2::UpdateOffsetRequest) -> v2::UpdateOffsetResponse;
        get_offset(v2::GetOffsetRequest) -> v2::GetOffsetResponse;
        query_offset(v2::QueryOffsetRequest) -> v2::QueryOffsetResponse;
    }
}

impl<L: Local, D: Directory> Produce for Gateway<L, D> {
    type OpenStream = BoxStream<'static, Result<produce::Results, Status>>;

    rpcs! { Produce: open(Streaming<produce::Sends>) -> Self::OpenStream; }
}

impl<L: Local, D: Directory> Forward for Gateway<L, D> {
    type OpenStream = BoxStream<'static, Result<forward::Results, Status>>;

    rpcs! { Forward: open(Streaming<forward::Sends>) -> Self::OpenStream; }
}

impl<L, D> Clone for Gateway<L, D> {
    fn clone(&self) -> Self {
        Self {
            access_point: self.access_point.clone(),
            local: Arc::clone(&self.local),
            directory: Arc::clone(&self.directory),
        }
    }
}

impl<L, D> fmt::Debug for Gateway<L, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway")
            .field("config", &self.access_point.inner.config)
            .finish_non_exhaustive()
    }
}
