//! A follower's call for the leader's read index.

use std::time::Instant;

use futures::future::BoxFuture;
use proto::{
    BrokerName,
    hop_rpc::{ReadIndexRequest, ReadIndexResponse, replica_reads_client::ReplicaReadsClient},
    limits::GRPC_BYTES,
};
use tonic::{Request, Status, metadata::MetadataMap, transport::Channel};

use super::{
    channels::Lane,
    forwarder::ForwardContext,
    operation::Operation,
    retry::{Failure, Retry},
};
use crate::{Caller, Gateway, HOLD, Local, status::Refusal};

/// Calls `raftmq.hop.v1.ReplicaReads` at a leader.
#[derive(Debug)]
pub struct ReadIndexClient(pub(crate) Gateway);

impl ReadIndexClient {
    /// Returns by the deadline.
    pub fn call<'a>(
        &'a self,
        group: &'a BrokerName,
        request: ReadIndexRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ReadIndexResponse, Refusal>> {
        Box::pin(async move {
            let context = ForwardContext {
                caller: &Caller::this_node(deadline),
                metadata: &MetadataMap::new(),
                group,
                // Its statistics must not count twice.
                retry: Retry::IfNotApplied,
                hold: HOLD,
                can_reroute: false,
            };
            self.0.inner.forwarder.call::<ReadIndex>(&context, request).await
        })
    }
}

struct ReadIndex;

impl Operation for ReadIndex {
    type Request = ReadIndexRequest;
    type Response = ReadIndexResponse;
    const LANE: Lane = Lane::Unary;
    const IS_FOR_CLIENT: bool = false;

    async fn local(_: &dyn Local, _: &Caller, _: Self::Request) -> Result<Self::Response, Failure> {
        Err(Failure::NotDone { leader: None })
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let mut client = ReplicaReadsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        Ok(client.read_index(request).await?.into_inner())
    }
}
