//! A previous leader's call to its successor.

use std::time::Instant;

use futures::future::BoxFuture;
use proto::{
    BrokerName,
    hop_rpc::{InheritClientsRequest, succession_client},
};
use tonic::{Request, Status, metadata::MetadataMap, transport::Channel};

use super::{
    channels::Lane,
    forwarder::ForwardContext,
    operation::Operation,
    retry::{Failure, Retry},
};
use crate::{Caller, Gateway, HOLD, Local, status::Refusal};

/// Calls `raftmq.hop.v1.Succession` at a leader.
#[derive(Debug)]
pub struct SuccessionClient(pub(crate) Gateway);

impl SuccessionClient {
    /// Returns by the deadline.
    pub fn inherit_clients<'a>(
        &'a self,
        group: &'a BrokerName,
        request: InheritClientsRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), Refusal>> {
        Box::pin(async move {
            let context = ForwardContext {
                caller: &Caller::this_node(deadline),
                metadata: &MetadataMap::new(),
                group,
                retry: Retry::Idempotent,
                hold: HOLD,
                can_reroute: false,
            };
            self.0.inner.forwarder.call::<InheritClients>(&context, request).await
        })
    }
}

struct InheritClients;

impl Operation for InheritClients {
    type Request = InheritClientsRequest;
    type Response = ();
    const LANE: Lane = Lane::Unary;
    const IS_FOR_CLIENT: bool = false;

    async fn local(_: &dyn Local, _: &Caller, _: Self::Request) -> Result<(), Failure> {
        Err(Failure::NotDone { leader: None })
    }

    async fn remote(channel: Channel, request: Request<Self::Request>) -> Result<(), Status> {
        succession_client::SuccessionClient::new(channel).inherit_clients(request).await.map(drop)
    }
}
