//! `raftmq.hop.v1.Succession`: what a new leader takes over from the previous one.

use gateway_core::status::refusal;
use proto::hop_rpc::succession_server::Succession;
use proto::hop_rpc::{InheritClientsRequest, InheritClientsResponse};
use tonic::{Request, Response, Status};

use super::adapter::BrokerAdapter;

#[tonic::async_trait]
impl Succession for BrokerAdapter {
    async fn inherit_clients(
        &self,
        request: Request<InheritClientsRequest>,
    ) -> Result<Response<InheritClientsResponse>, Status> {
        let request = request.into_inner();
        self.leads(&request.broker_name).map_err(|error| refusal(&error))?;
        self.broker.clients.inherit(request);
        Ok(Response::new(InheritClientsResponse::default()))
    }
}
