//! `raftmq.hop.v1.ClassicPulls`: a replica tells the others about the pulls of its clients.

use std::{fmt, sync::Arc};

use proto::hop_rpc::{
    FindOpenPullsRequest, FindOpenPullsResponse, WatchReplicaRequest, WatchReplicaResponse,
    classic_pulls_server::ClassicPulls,
};
use tokio::time::timeout;
use tonic::{Request, Response, Status};

use super::replicas::{WATCH_TIME, from_wire, to_wire};
use crate::server::Server;

/// See [`crate::Remoting::pull_service`].
pub struct PullService(pub(crate) Arc<Server>);

#[tonic::async_trait]
impl ClassicPulls for PullService {
    async fn watch_replica(
        &self,
        _: Request<WatchReplicaRequest>,
    ) -> Result<Response<WatchReplicaResponse>, Status> {
        let released = self.0.leaders.0.inner.released();

        Ok(Response::new(WatchReplicaResponse {
            is_releasing: timeout(WATCH_TIME, released).await.is_ok(),
        }))
    }

    async fn find_open_pulls(
        &self,
        request: Request<FindOpenPullsRequest>,
    ) -> Result<Response<FindOpenPullsResponse>, Status> {
        let request = request.into_inner();
        let (Ok(broker), Ok(group)) = (request.broker_name.parse(), request.group.parse()) else {
            return Err(Status::invalid_argument("invalid broker name or consumer group"));
        };

        let open = self.0.readers.with_open_pulls(&broker, &group, &from_wire(&request.queues));
        Ok(Response::new(FindOpenPullsResponse { queues: to_wire(&open) }))
    }
}

impl fmt::Debug for PullService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PullService").finish_non_exhaustive()
    }
}
