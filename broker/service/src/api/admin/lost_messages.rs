//! A superseded replica's part in an export of lost messages.

use std::ops::ControlFlow;
use std::sync::Arc;

use futures::stream::{BoxStream, StreamExt};
use gateway_core::run_blocking;
use prost::Message as _;
use proto::admin::BrowsedMessage;
use proto::standby_rpc::{
    Export, LeftBehind, ReadLostMessagesResponse, RecordExportResponse, Standing,
};
use raft::LostEntries;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::queries::stored;
use super::standby::StandbyService;
use crate::operations::Broker;
use crate::operations::queries::Lost;

/// Pages of lost messages that are read ahead of the client.
const BUFFERED_PAGES: usize = 2;

impl StandbyService {
    fn is_superseded(&self) -> bool {
        self.broker.replica.regions().standing() == Standing::Superseded
    }

    /// `None` unless this replica is superseded.
    pub(super) async fn left_behind(&self) -> Option<LeftBehind> {
        if !self.is_superseded() {
            return None;
        }

        let data_dir = Arc::clone(&self.data_dir);
        let recorded = run_blocking(move || data_dir.recorded_export()).await;

        let mut left_behind = LeftBehind::default();
        left_behind.members.extend(self.broker.replica.regions().own_region());
        // A corrupt record counts as an export that has saved nothing.
        left_behind.export = recorded.map(|bytes| Export::decode(&*bytes).unwrap_or_default());
        Some(left_behind)
    }

    pub(super) async fn store_export(
        &self,
        export: &Export,
    ) -> Result<RecordExportResponse, Status> {
        if !self.is_superseded() {
            return Err(Status::failed_precondition("this replica is not superseded"));
        }

        let data_dir = Arc::clone(&self.data_dir);
        let bytes = export.encode_to_vec();
        let recorded = run_blocking(move || data_dir.record_export(&bytes)).await;
        recorded.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(RecordExportResponse::default())
    }
}

/// Reads on a blocking thread, until the stream is dropped.
pub(super) fn pages(
    broker: Arc<Broker>,
    lost: LostEntries,
) -> BoxStream<'static, Result<ReadLostMessagesResponse, Status>> {
    let (sender, responses) = mpsc::channel(BUFFERED_PAGES);

    tokio::task::spawn_blocking(move || {
        let mut send = |page: Lost| match sender.blocking_send(Ok(to_response(&broker, page))) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_closed) => ControlFlow::Break(()),
        };
        if let Err(error) = broker.queries.read_lost(lost, &mut send) {
            drop(sender.blocking_send(Err(Status::unavailable(error.to_string()))));
        }
    });

    ReceiverStream::new(responses).boxed()
}

fn to_response(broker: &Broker, page: Lost) -> ReadLostMessagesResponse {
    let (Lost::Messages(topic, _) | Lost::Unresolved(_, topic, _) | Lost::Gap(topic, _)) = &page;
    let mut response = ReadLostMessagesResponse { topic: topic.to_string(), ..Default::default() };

    let messages = match page {
        Lost::Messages(_, messages) => messages,
        Lost::Unresolved(id, _, half) => {
            response.unresolved_transaction_ids.push(id.to_string());
            vec![*half]
        }
        Lost::Gap(_, gap) => {
            response.gap = Some(gap);
            Vec::new()
        }
    };

    for (found, parts) in messages {
        let mut message =
            BrowsedMessage { stored: Some(stored(broker.name(), found)), ..Default::default() };
        parts.add_to(&mut message);
        response.messages.push(message);
    }
    response
}
