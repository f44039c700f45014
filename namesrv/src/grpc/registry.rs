//! `raftmq.registry.v1.Registry`: registration for brokers, snapshots for brokers and tools.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, stream};
use gateway_core::{Caller, Directory, transport::Transport};
use proto::registry::{
    RegisterRequest, RegisterResponse, SnapshotRequest, SnapshotResponse, UnregisterRequest,
    UnregisterResponse, registry_server,
};
use proto::{acl::Actions, header, users::Permission};
use tokio::{sync::watch, time::timeout};
use tonic::{Request, Response, Status, metadata::MetadataMap};
use tracing::{debug, warn};

use crate::{
    metrics::Metrics,
    registry::StandbyReport,
    state::{State, WatchCursor},
};

/// Maximum time between two responses on a watch stream.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(4);

/// The Registry service.
#[derive(Debug)]
pub struct RegistryService {
    pub(super) state: Arc<State>,
    metrics: Arc<Metrics>,
    transport: Transport,
}

impl RegistryService {
    /// Serves `state`, counts in `metrics`, and tells brokers when the certificate of `transport`
    /// expires.
    pub fn new(state: Arc<State>, metrics: Arc<Metrics>, transport: Transport) -> Self {
        Self { state, metrics, transport }
    }

    /// Records a node's report, and responds to it.
    pub(super) fn record(
        &self,
        metadata: &MetadataMap,
        mut report: RegisterRequest,
        standby: Option<StandbyReport>,
    ) -> Response<RegisterResponse> {
        proto::legacy::registration::complete(&mut report, metadata);
        let response = self.state.register_since(&report, report.topics_base, standby);
        self.metrics.count_report(response.refused.is_empty());
        let broker_name = &report.broker_name;
        let node_id = report.node_id;
        let reason = &response.refused;
        if reason.is_empty() {
            debug!(%broker_name, node_id, term = report.term, "broker registered");
        } else if report.group_id.is_empty() {
            // Expected from every node until its group has formed.
            debug!(%broker_name, node_id, %reason, "broker registration refused");
        } else {
            warn!(%broker_name, node_id, %reason, "broker registration refused");
        }
        let mut response = Response::new(response);
        response.metadata_mut().insert(header::TOPIC_CHANGES, 1.into());
        if let Some(expiry) = self.transport.certificate_expiry() {
            response.metadata_mut().insert(header::CERTIFICATE_EXPIRY, expiry.0.into());
        }
        response
    }
}

#[tonic::async_trait]
impl registry_server::Registry for RegistryService {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        let (metadata, _, report) = request.into_parts();
        Ok(self.record(&metadata, report, None))
    }

    async fn unregister(
        &self,
        request: Request<UnregisterRequest>,
    ) -> Result<Response<UnregisterResponse>, Status> {
        self.state.unregister(&request.into_inner());
        Ok(Response::new(UnregisterResponse {}))
    }

    async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        let caller = Caller::of(&request);
        let snapshot = self.state.snapshot(&request.get_ref().cluster, caller.listener);
        Ok(Response::new(visible(&caller, snapshot)))
    }

    type WatchStream =
        Pin<Box<dyn Stream<Item = Result<SnapshotResponse, Status>> + Send + 'static>>;

    async fn watch(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let watcher = Watcher {
            changed: self.state.directory().changed(),
            closing: self.state.closing(),
            state: Arc::clone(&self.state),
            caller: Caller::of(&request),
            accepts_changes: request.metadata().contains_key(header::TOPIC_CHANGES),
            cluster: request.into_inner().cluster,
            cursor: None,
        };
        Ok(Response::new(Box::pin(stream::unfold(watcher, Watcher::next))))
    }
}

/// Any user may see the leaders; listing all topics requires Get on the cluster.
fn visible(caller: &Caller, mut snapshot: SnapshotResponse) -> SnapshotResponse {
    if !caller.may(&Permission::cluster(Actions::GET)) {
        snapshot.topics.clear();
    }
    snapshot
}

struct Watcher {
    state: Arc<State>,
    changed: watch::Receiver<u64>,
    closing: watch::Receiver<bool>,
    caller: Caller,
    accepts_changes: bool,
    cluster: String,
    cursor: Option<WatchCursor>,
}

impl Watcher {
    /// The next response: immediately the first time, then after each change, with empty keepalives
    /// in between. Ends when the NameServer stops.
    async fn next(mut self) -> Option<(Result<SnapshotResponse, Status>, Self)> {
        if self.cursor.is_some() {
            tokio::select! {
                // A timeout yields a keepalive, so the result does not matter.
                _ = timeout(KEEPALIVE_INTERVAL, self.changed.changed()) => {}
                _ = self.closing.wait_for(|closing| *closing) => return None,
            }
        }
        self.changed.mark_unchanged();
        let (changes, cursor) = self.state.next_response(
            &self.cluster,
            self.caller.listener,
            self.cursor.as_ref(),
            self.accepts_changes,
        );
        self.cursor = Some(cursor);
        Some((Ok(visible(&self.caller, changes)), self))
    }
}
