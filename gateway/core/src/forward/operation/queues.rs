//! Asks a leader for the read and write counts of its topics.

use proto::{
    admin::{ListQueueConfigsRequest, ListQueueConfigsResponse, admin_client::AdminClient},
    limits::GRPC_BYTES,
};
use tonic::{Code, Request, Status, transport::Channel};

use super::Operation;
use crate::{
    Caller, Local,
    forward::{channels::Lane, retry::Failure},
};

/// A leader of an earlier release, which lacks the RPC, reports no topics and feature level 0.
#[derive(Debug)]
pub(crate) struct QueueConfigs;

impl Operation for QueueConfigs {
    type Request = ListQueueConfigsRequest;
    type Response = ListQueueConfigsResponse;
    const LANE: Lane = Lane::Unary;

    async fn local(
        local: &dyn Local,
        _: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        Ok(local.queue_configs(request).await?)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let mut client = AdminClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        match client.list_queue_configs(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Self::Response::default()),
            response => Ok(response?.into_inner()),
        }
    }
}
