//! Asks a leader for the options of its consumer groups.

use proto::{
    admin::{ListGroupOptionsRequest, ListGroupOptionsResponse, admin_client::AdminClient},
    limits::GRPC_BYTES,
};
use tonic::{Request, Status, transport::Channel};

use super::Operation;
use crate::{
    Caller, Local,
    forward::{channels::Lane, retry::Failure},
};

#[derive(Debug)]
pub struct ListGroupOptions;

impl Operation for ListGroupOptions {
    type Request = ListGroupOptionsRequest;
    type Response = ListGroupOptionsResponse;
    const LANE: Lane = Lane::Unary;

    async fn local(
        local: &dyn Local,
        _: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        Ok(local.group_options(request).await?)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let mut client = AdminClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        Ok(client.list_group_options(request).await?.into_inner())
    }
}
