//! The calls between the leaders of a topic's broker groups after a change of its placement.

use std::{sync::Arc, time::Instant};

use futures::future::BoxFuture;
use proto::{
    BrokerName, Topic,
    limits::GRPC_BYTES,
    placement_rpc::{
        FindKeysRequest, FindKeysResponse, GetProgressRequest, GetProgressResponse, handover_client,
    },
};
use tonic::{Request, Status, metadata::MetadataMap, transport::Channel};

use super::{
    channels::Lane,
    forwarder::{ForwardContext, Forwarder},
    operation::Operation,
    retry::{Failure, Retry},
};
use crate::{
    Caller, HOLD, Local, RemoteDirectory, TopicRoute, status::Refusal, transport::Transport,
};

/// Calls `raftmq.placement.v1.Handover` at a leader. Each call returns by its deadline, and at once
/// if the broker group has no leader.
#[derive(Debug)]
pub struct HandoverClient(Forwarder);

impl HandoverClient {
    pub fn new(transport: Transport, directory: Arc<RemoteDirectory>) -> Self {
        Self(Forwarder::without_broker(transport, directory))
    }

    /// The topic's route, which any of its broker groups may have changed.
    pub fn route(&self, topic: &Topic) -> Option<Arc<TopicRoute>> {
        self.0.directory.topic(topic)
    }

    pub fn get_progress<'a>(
        &'a self,
        group: &'a BrokerName,
        request: GetProgressRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<GetProgressResponse, Refusal>> {
        Box::pin(self.call::<GetProgress>(group, request, deadline))
    }

    pub fn find_keys<'a>(
        &'a self,
        group: &'a BrokerName,
        request: FindKeysRequest,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<FindKeysResponse, Refusal>> {
        Box::pin(self.call::<FindKeys>(group, request, deadline))
    }

    async fn call<O: Operation>(
        &self,
        group: &BrokerName,
        request: O::Request,
        deadline: Instant,
    ) -> Result<O::Response, Refusal> {
        let context = ForwardContext {
            caller: &Caller::this_node(deadline),
            metadata: &MetadataMap::new(),
            group,
            retry: Retry::Idempotent,
            hold: HOLD,
            can_reroute: true,
        };
        self.0.call::<O>(&context, request).await
    }
}

macro_rules! operation {
    ($name:ident, $rpc:ident($request:ty) -> $response:ty) => {
        struct $name;

        impl Operation for $name {
            type Request = $request;
            type Response = $response;
            const LANE: Lane = Lane::Unary;
            const IS_FOR_CLIENT: bool = false;

            async fn local(_: &dyn Local, _: &Caller, _: $request) -> Result<$response, Failure> {
                Err(Failure::NotDone { leader: None })
            }

            async fn remote(
                channel: Channel,
                request: Request<$request>,
            ) -> Result<$response, Status> {
                let client = handover_client::HandoverClient::new(channel);
                Ok(client.max_decoding_message_size(GRPC_BYTES).$rpc(request).await?.into_inner())
            }
        }
    };
}

operation!(GetProgress, get_progress(GetProgressRequest) -> GetProgressResponse);
operation!(FindKeys, find_keys(FindKeysRequest) -> FindKeysResponse);
