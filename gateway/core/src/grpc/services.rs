//! Assembles and runs the gRPC server. Types are erased at this boundary, so that the services and
//! the HTTP/2 stack are compiled in this crate and not again in each server.

use std::{convert::Infallible, fmt, io, sync::Arc};

use futures::{FutureExt, Stream, future::BoxFuture, stream::BoxStream};
use http::{Request, Response};
use proto::{
    admin::admin_server::{Admin, AdminServer},
    hop_rpc::{acks_server::AcksServer, classic_calls_server::ClassicCallsServer},
    limits::GRPC_BYTES,
    users::users_server::UsersServer,
};
use tonic::{body::Body, server::NamedService, service::Routes, transport::Error};
use tower::{Layer, Service, util::MapRequest};

use super::{
    admission::Admission,
    arriving::Arriving,
    connection::{self, BoxService},
    health::{self, Readiness},
    limits, reflection,
    short_path::ShortPath,
};
use crate::{
    AdminFanout, Gateway, Io, LogLevel, Protected,
    admin::{DynAdmin, OfficialAdmin},
};

type BoxLayer = Box<dyn FnOnce(BoxService) -> BoxService + Send>;

/// The gRPC services of a server, all behind [`Admission`].
pub struct Services {
    routes: Routes,
    /// Of the services in `routes`.
    names: Vec<&'static str>,
    is_ready: Readiness,
    gateway: Gateway,
    /// Innermost first.
    layers: Vec<BoxLayer>,
}

impl Services {
    /// The services that every access point has: `MessagingService`, `Produce`, both `Admin`
    /// services, `Users`, health, reflection and, on a broker, `Forward`, `Acks` and `ClassicCalls`.
    pub fn new(
        gateway: &Gateway,
        admin: Arc<Protected<impl Admin>>,
        users: &Arc<AdminFanout>,
        log: LogLevel,
    ) -> Self {
        Self::erased(gateway, admin, Arc::clone(users), log)
    }

    fn erased(
        gateway: &Gateway,
        admin: Arc<dyn Admin>,
        users: Arc<AdminFanout>,
        log: LogLevel,
    ) -> Self {
        let admin = Arc::new(DynAdmin(admin));
        let empty = Self {
            routes: Routes::default(),
            names: Vec::new(),
            is_ready: Box::new(|| true),
            gateway: gateway.clone(),
            layers: Vec::new(),
        };
        let mut services = empty
            .add_service(limits::messaging_server(gateway.clone()))
            .add_service(limits::produce_server(gateway.clone()))
            .add_service(OfficialAdmin::new(Arc::clone(&admin), log).into_service())
            .add_service(UsersServer::from_arc(users))
            .add_service(AdminServer::from_arc(admin).max_decoding_message_size(GRPC_BYTES));
        if gateway.local().broker_name().is_some() {
            let classic = ClassicCallsServer::new(gateway.clone());
            services = services
                .add_service(limits::forward_server(gateway.clone()))
                .add_service(AcksServer::new(gateway.clone()))
                .add_service(classic.max_decoding_message_size(GRPC_BYTES));
        }
        services
    }

    /// Adds one of the server's own services.
    #[must_use]
    pub fn add_service<S>(mut self, service: S) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
        S: NamedService + Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        self.names.push(S::NAME);
        Self { routes: self.routes.add_service(service), ..self }
    }

    /// Sets the condition under which `grpc.health.v1` reports SERVING. It must not block.
    #[must_use]
    pub fn readiness(self, is_ready: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_ready: Box::new(is_ready), ..self }
    }

    /// Adds a layer that sees each call before [`Admission`] and before the layers added earlier.
    #[must_use]
    pub fn layer<S>(mut self, layer: impl Layer<BoxService, Service = S> + Send + 'static) -> Self
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
        S: Clone + Send + Sync + 'static,
        S::Future: Send + 'static,
    {
        self.layers.push(Box::new(move |inner| BoxService::new(layer.layer(inner))));
        self
    }

    /// Serves `incoming` until `shutdown` completes, then waits for the calls in flight.
    pub fn serve(
        self,
        incoming: impl Stream<Item = io::Result<Io>> + Send + 'static,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> BoxFuture<'static, Result<(), Error>> {
        self.serve_erased(Box::pin(incoming), Box::pin(shutdown))
    }

    fn serve_erased(
        self,
        incoming: BoxStream<'static, io::Result<Io>>,
        shutdown: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), Error>> {
        let state = Arc::clone(&self.gateway.inner);
        let arriving = Arriving::new(state.capacity.requests.bound());
        let admission = Admission(self.gateway.inner.authorizer.clone());
        let (reporter, health) = tonic_health::server::health_reporter();
        let Self { routes, names, is_ready, gateway, layers } = self.add_service(health);
        let routes = reflection::add_to(routes, &names).prepare();
        let reporting = health::report(reporter, names, is_ready, gateway.inner.closed()).boxed();
        let services = ShortPath { gateway, routes };
        let limited = MapRequest::new(services, move |request| limits::apply(request, &arriving));
        let admitted = BoxService::new(admission.layer(limited));
        let service = layers.into_iter().fold(admitted, |inner, layer| layer(inner));
        let in_process = state.forwarder.channels.transport().listen_in_process();
        let serving = connection::serve_all(service, state, incoming, in_process, shutdown).boxed();
        Box::pin(async move {
            tokio::select! {
                // The status is set before the first call.
                biased;
                never = reporting => match never {},
                () = serving => Ok(()),
            }
        })
    }
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").finish_non_exhaustive()
    }
}
