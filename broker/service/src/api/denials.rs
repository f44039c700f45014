//! `raftmq.hop.v1.Denials`: the consumers that other access points have refused.

use gateway_core::Local;
use gateway_core::status::refusal;
use proto::hop_rpc::denials_server::Denials;
use proto::hop_rpc::{ReportDenialsRequest, ReportDenialsResponse};
use tonic::{Request, Response, Status};

use super::adapter::BrokerAdapter;

#[tonic::async_trait]
impl Denials for BrokerAdapter {
    async fn report_denials(
        &self,
        request: Request<ReportDenialsRequest>,
    ) -> Result<Response<ReportDenialsResponse>, Status> {
        self.note_denials(request.into_inner()).map_err(|error| refusal(&error))?;
        Ok(Response::new(ReportDenialsResponse::default()))
    }
}
