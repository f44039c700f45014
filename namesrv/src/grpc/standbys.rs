//! `raftmq.standby.v1.StandbyRegistry`: the nodes that are registered here but are in no route.

use std::sync::Arc;
use std::time::Instant;

use gateway_core::Caller;
use proto::registry::RegisterResponse;
use proto::standby_rpc::standby_registry_server::StandbyRegistry;
use proto::standby_rpc::{
    ListRequest, ListResponse, RegisterRequest, ReportStandbysRequest, ReportStandbysResponse,
};
use tonic::{Request, Response, Status};

use super::registry::RegistryService;
use crate::registry::StandbyReport;

/// Shares its state with the `Registry` service.
#[derive(Debug)]
pub struct StandbyService(pub Arc<RegistryService>);

#[tonic::async_trait]
impl StandbyRegistry for StandbyService {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        let (metadata, _, message) = request.into_parts();
        let standby = StandbyReport {
            standing: message.standing(),
            has_caught_up: message.has_caught_up,
            down: message.down_node_ids,
        };
        Ok(self.0.record(&metadata, message.report.unwrap_or_default(), Some(standby)))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        Ok(Response::new(ListResponse {
            standbys: self.0.state.standbys(Caller::of(&request).listener),
            missing_groups: self.0.state.missing_groups(),
        }))
    }

    async fn report_standbys(
        &self,
        request: Request<ReportStandbysRequest>,
    ) -> Result<Response<ReportStandbysResponse>, Status> {
        self.0.state.change(|registry| registry.record_standbys(Instant::now(), request.get_ref()));
        Ok(Response::new(ReportStandbysResponse::default()))
    }
}
