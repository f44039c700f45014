//! Serves the Raft port.

use std::sync::Arc;

use super::shared::Shared;
use crate::Port;
use crate::bootstrap::adoption::Adoption;
use crate::connections::FrameAcceptor;
use crate::network::frames;
use crate::network::server::Server;
use crate::standby::service::RegionService;

/// Runs until the node stops.
pub(super) fn serve(
    shared: &Shared,
    port: Box<dyn Port>,
    adoption: Arc<Adoption>,
) -> impl Future<Output = ()> + use<> {
    let server = Server {
        local: shared.local.clone(),
        credentials: shared.credentials.clone(),
        presence: shared.presence.clone(),
        adoption,
        join_handler: shared.join_handler.clone(),
        consensus: shared.consensus.clone(),
        log: shared.log.clone(),
        stats: shared.stats.clone(),
        config: shared.config.clone(),
        stop: shared.stop.subscribe(),
    };
    let (acceptor, diverted) = FrameAcceptor::new(shared.core.clone());
    let regions = RegionService(shared.clone());
    async move {
        tokio::join!(
            frames::server::run(server.clone(), diverted),
            server.run(port, acceptor, regions)
        );
    }
}
