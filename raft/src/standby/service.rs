//! The RPCs between the two regions, on the Raft port.

use proto::raft_rpc::{JoinRequest, JoinResponse};
use proto::standby_rpc::regions_server::Regions;
use proto::standby_rpc::{DescribeRequest, DescribeResponse, SwitchRequest, SwitchResponse};
use tonic::{Request, Response, Status};

use super::{describe, exchange, switch};
use crate::membership::change::join_handler::JoinAs;
use crate::network::auth::Method;
use crate::replica::shared::Shared;

pub(crate) struct RegionService(pub(crate) Shared);

#[tonic::async_trait]
impl Regions for RegionService {
    async fn describe(
        &self,
        request: Request<DescribeRequest>,
    ) -> Result<Response<DescribeResponse>, Status> {
        let shared = &self.0;
        shared.credentials.authenticate(&request, Method::Describe)?;
        let message = request.into_inner();
        let caller = exchange::receive(shared, message.report.unwrap_or_default()).await?;
        let mut response = DescribeResponse {
            report: Some(describe::report(shared)),
            proof: shared.credentials.token(&message.nonce).into(),
            backlog: caller
                .and_then(|caller| describe::backlog(shared, &caller, message.counted_index)),
            ..Default::default()
        };
        response.limits.extend(shared.reports.known().limits.clone());
        Ok(Response::new(response))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let shared = &self.0;
        shared.credentials.authenticate(&request, Method::JoinAsStandby)?;
        let message = request.into_inner();
        let proof = shared.credentials.token(&message.nonce).into();
        let changer = shared.consensus.get().map(|consensus| &consensus.changer);
        let result = shared.join_handler.receive(message, changer, JoinAs::Standby).await?;
        Ok(Response::new(JoinResponse { proof, node_id: shared.local.node.0, ..result }))
    }

    async fn switch(
        &self,
        request: Request<SwitchRequest>,
    ) -> Result<Response<SwitchResponse>, Status> {
        let caller = self.0.credentials.authenticate(&request, Method::Switch)?;
        self.0.local.releases.admit(caller).await?;
        switch::execute(&self.0, caller, request.into_inner()).await.map(Response::new)
    }
}
