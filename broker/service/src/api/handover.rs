//! `raftmq.placement.v1.Handover`: what the leaders of a topic ask each other.

use gateway_core::status::refusal;
use gateway_core::{Caller, LeaderError};
use proto::placement_rpc::handover_server::Handover;
use proto::placement_rpc::{
    FindKeysRequest, FindKeysResponse, GetProgressRequest, GetProgressResponse,
};
use tonic::{Request, Response, Status};

use super::adapter::BrokerAdapter;
use super::status::{self, leader_error};
use crate::replica::Error;

#[tonic::async_trait]
impl Handover for BrokerAdapter {
    async fn get_progress(
        &self,
        request: Request<GetProgressRequest>,
    ) -> Result<Response<GetProgressResponse>, Status> {
        let deadline = Caller::of(&request).deadline;
        let request = request.into_inner();
        self.leads(&request.broker_name).map_err(|error| refusal(&error))?;
        let progress = self.broker.handover.own_progress(&request.queries, deadline).await;
        Ok(Response::new(GetProgressResponse {
            progress: progress.map_err(|error| to_status(&error))?,
        }))
    }

    async fn find_keys(
        &self,
        request: Request<FindKeysRequest>,
    ) -> Result<Response<FindKeysResponse>, Status> {
        let deadline = Caller::of(&request).deadline;
        let request = request.into_inner();
        self.leads(&request.broker_name).map_err(|error| refusal(&error))?;
        let found = self.broker.handover.find_own_keys(&request, deadline).await;
        found.map(Response::new).map_err(|error| to_status(&error))
    }
}

impl BrokerAdapter {
    /// An address may have passed to a node of another broker group.
    pub(super) fn leads(&self, broker_name: &str) -> Result<(), LeaderError> {
        if broker_name != self.broker.name().as_str() {
            return Err(LeaderError::NotDone);
        }
        self.broker.replica.leading().map_err(|error| leader_error(&error))
    }
}

fn to_status(error: &Error) -> Status {
    match status::for_client(error) {
        Ok(status) => Status::failed_precondition(status.message),
        Err(error) => refusal(&error),
    }
}
