//! `raftmq.hop.v1.ReplicaReads`: the leader's part of a follower's round.

use gateway_core::{Caller, LeaderError, status::refusal};
use proto::hop_rpc::replica_reads_server::ReplicaReads;
use proto::hop_rpc::{ReadIndexRequest, ReadIndexResponse};
use tonic::{Request, Response, Status};

use super::adapter::BrokerAdapter;
use super::status::leader_error;

#[tonic::async_trait]
impl ReplicaReads for BrokerAdapter {
    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let broker = &self.broker;
        let deadline = Caller::of(&request).deadline;
        let request = request.into_inner();
        let term = broker.replica.role.borrow().term;
        if request.broker_name != broker.name().as_str() {
            return Err(refusal(&LeaderError::NotDone));
        }
        broker.replica.catch_up(deadline).await.map_err(|error| refusal(&leader_error(&error)))?;
        let status = broker.replica.group.status();
        let response = ReadIndexResponse {
            leader: status.node_id.0,
            term: term.0,
            index: status.applied.map_or(0, |index| index.0),
            conflicts: broker.clients.classic.conflicts_since(request.conflicts_version),
        };
        broker.pull.add_served(request.served);
        broker.pull.add_traced_pulls(request.traced_pulls);
        if request.has_lost_traces {
            broker.pull.note_lost_traces();
        }
        Ok(Response::new(response))
    }
}
