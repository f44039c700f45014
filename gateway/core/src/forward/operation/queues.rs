//! Asks a leader for the read and write counts of its topics.

use proto::{
    admin::{ListQueueConfigsRequest, ListQueueConfigsResponse, admin_client::AdminClient},
    limits::GRPC_BYTES,
};
use tonic::{Request, Status, transport::Channel};

use super::Operation;
use crate::{
    Caller, Local,
    forward::{channels::Lane, retry::Failure},
};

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
        Ok(client.list_queue_configs(request).await?.into_inner())
    }
}
