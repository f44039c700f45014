//! `raftmq.standby.v1.Standby`: an operator's calls to one replica of a broker group with two
//! regions.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use gateway_core::admin::audit_broker_change;
use gateway_core::run_blocking;
use proto::standby_rpc::standby_server::Standby;
use proto::standby_rpc::{
    Export, GetStatusRequest, GetStatusResponse, PromoteRequest, PromoteResponse,
    ReadLostMessagesRequest, ReadLostMessagesResponse, RecordExportResponse, RejoinRequest,
    RejoinResponse, SwitchRequest, SwitchResponse,
};
use tokio::sync::Notify;
use tonic::{Request, Response, Status};

use super::lost_messages;
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::{Command, EndHistory, ResumeHistory};
use crate::operations::Broker;
use crate::store::data_dir::DataDir;

#[derive(Debug)]
pub struct StandbyService {
    pub broker: Arc<Broker>,
    pub data_dir: Arc<DataDir>,
    /// Notified when the process must restart in order to rejoin.
    pub rejoin: Arc<Notify>,
}

impl StandbyService {
    /// Runs `change`, and writes it to the audit log unless it is a dry run.
    async fn audited<Q: prost::Message + Sync, A>(
        &self,
        request: &Request<Q>,
        operation: Option<&'static str>,
        change: impl Future<Output = Result<A, Status>>,
    ) -> Result<Response<A>, Status> {
        let name = self.broker.name().as_str();
        let result = match operation {
            Some(operation) => audit_broker_change(request, operation, name, change).await,
            None => change.await,
        };
        result.map(Response::new)
    }

    async fn start_rejoin(&self, dry_run: bool) -> Result<RejoinResponse, Status> {
        let seeds = self.broker.replica.regions().rejoin_seeds()?;
        if !dry_run {
            let data_dir = Arc::clone(&self.data_dir);
            let requested = run_blocking(move || data_dir.request_rejoin(&seeds)).await;
            requested
                .map_err(|error| Status::internal(format!("{:#}", anyhow::Error::from(error))))?;
            self.rejoin.notify_one();
        }
        Ok(RejoinResponse::default())
    }
}

/// The commands that begin the history of a promoted standby. It may have stopped short of the
/// entry that raised the level.
pub fn failover_commands() -> Vec<Vec<Bytes>> {
    let raise = Command::RaiseLevel(RaiseLevel { level: level::STANDBYS });
    vec![raise.encode(), Command::EndHistory(EndHistory::default()).encode()]
}

/// The commands with which a region goes on, although the other one may have served.
pub fn resume_commands() -> Vec<Vec<Bytes>> {
    let end = Command::EndHistory(EndHistory::default());
    vec![end.encode(), Command::ResumeHistory(ResumeHistory).encode()]
}

#[tonic::async_trait]
impl Standby for StandbyService {
    async fn get_status(
        &self,
        _: Request<GetStatusRequest>,
    ) -> Result<Response<GetStatusResponse>, Status> {
        let mut status = self.broker.replica.standby_status();
        status.left_behind = self.left_behind().await;
        Ok(Response::new(status))
    }

    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        let message = *request.get_ref();
        let regions = self.broker.replica.regions();
        let is_waiting = regions.status().replica.is_some_and(|replica| replica.is_waiting);
        let commands = if is_waiting { resume_commands() } else { failover_commands() };

        let promoting = regions.promote(message, commands);
        self.audited(&request, (!message.dry_run).then_some("Standby/Promote"), promoting).await
    }

    async fn resume(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        let message = *request.get_ref();
        let resuming = self.broker.replica.regions().resume(message, resume_commands());
        self.audited(&request, (!message.dry_run).then_some("Standby/Resume"), resuming).await
    }

    async fn switch(
        &self,
        request: Request<SwitchRequest>,
    ) -> Result<Response<SwitchResponse>, Status> {
        let message = *request.get_ref();
        let switching = self.broker.replica.regions().switch(message);
        self.audited(&request, (!message.dry_run).then_some("Standby/Switch"), switching).await
    }

    type ReadLostMessagesStream = BoxStream<'static, Result<ReadLostMessagesResponse, Status>>;

    async fn read_lost_messages(
        &self,
        request: Request<ReadLostMessagesRequest>,
    ) -> Result<Response<Self::ReadLostMessagesStream>, Status> {
        let broker = Arc::clone(&self.broker);
        gateway_core::admin::audit_backup(
            &request,
            "Standby/ReadLostMessages",
            broker.name().as_str(),
        );
        let lost = broker.replica.regions().lost_entries().await?;
        Ok(Response::new(lost_messages::pages(broker, lost)))
    }

    async fn record_export(
        &self,
        request: Request<Export>,
    ) -> Result<Response<RecordExportResponse>, Status> {
        let storing = self.store_export(request.get_ref());
        self.audited(&request, Some("Standby/RecordExport"), storing).await
    }

    async fn rejoin(
        &self,
        request: Request<RejoinRequest>,
    ) -> Result<Response<RejoinResponse>, Status> {
        let dry_run = request.get_ref().dry_run;
        let operation = (!dry_run).then_some("Standby/Rejoin");
        self.audited(&request, operation, self.start_rejoin(dry_run)).await
    }
}
