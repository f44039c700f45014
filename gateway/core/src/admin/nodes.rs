//! Admin calls to one named node, for the RPCs that are never forwarded.

use std::time::Instant;

use proto::{
    admin::{BrokerStatsRequest, BrokerStatsResponse, admin_client::AdminClient},
    hop,
    limits::GRPC_BYTES,
};
use tokio::time::timeout_at;
use tonic::{Request, Response, Status};

use super::fanout::caller;
use crate::{
    auth::Access,
    delegate::RpcFuture,
    forward::channels::{Channels, Lane},
    status,
    transport::Transport,
};

/// Calls brokers on behalf of a user. The call is authorized here, and again by the broker.
#[derive(Debug)]
pub struct NodeAdmin {
    channels: Channels,
}

impl NodeAdmin {
    /// Connects through `transport`.
    pub fn new(transport: Transport) -> Self {
        Self { channels: Channels::new(transport) }
    }

    /// The statistics of the broker at `address`, which must come from `ClusterStatus`.
    ///
    /// # Errors
    /// The caller lacks the permission, or the broker did not respond before the deadline.
    pub async fn broker_stats(
        &self,
        address: &str,
        request: Request<BrokerStatsRequest>,
    ) -> Result<Response<BrokerStatsResponse>, Status> {
        self.boxed_broker_stats(address, request).await
    }

    /// Boxed here, so that the gRPC client is compiled in this crate.
    fn boxed_broker_stats<'a>(
        &'a self,
        address: &'a str,
        request: Request<BrokerStatsRequest>,
    ) -> RpcFuture<'a, BrokerStatsResponse> {
        Box::pin(self.fetch_broker_stats(address, request))
    }

    async fn fetch_broker_stats(
        &self,
        address: &str,
        request: Request<BrokerStatsRequest>,
    ) -> Result<Response<BrokerStatsResponse>, Status> {
        let mut caller = caller(&request);
        caller.authorize(request.get_ref()).map_err(|denial| status::denied(&denial))?;
        let mut request = Request::new(request.into_inner());
        request.set_timeout(caller.remaining(Instant::now()));
        if let Some(grant) = caller.access.as_ref().and_then(Access::grant) {
            hop::put_grant(request.metadata_mut(), &grant);
        }
        let call = Box::pin(async {
            let channel = self.channels.get(address, Lane::Unary).await;
            let channel = channel.map_err(|_| Status::unavailable("cannot connect"))?;
            let mut client = AdminClient::new(channel).max_decoding_message_size(GRPC_BYTES);
            client.broker_stats(request).await
        });
        let response = timeout_at(caller.deadline.into(), call).await;
        let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out")));
        response.inspect_err(|_| self.channels.drop_connection(address, Lane::Unary))
    }
}
