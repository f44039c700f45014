//! The operations for pulls, offsets and consumer group membership.

use std::{sync::Arc, time::Duration};

use proto::{
    ClientId, ConsumerGroup, Topic,
    session::ListMembersRequest,
    v2::{
        GetOffsetRequest, GetOffsetResponse, PullMessageRequest, QueryOffsetRequest,
        QueryOffsetResponse, UpdateOffsetRequest, UpdateOffsetResponse,
    },
};
use tonic::{Request, Status, transport::Channel};

use super::{Operation, classify, messaging, sessions, unary};
use crate::{
    Caller, Local, PullStream,
    capacity::account::Account,
    forward::{
        channels::Lane,
        poll_response::{Origin, buffer, empty_pull},
        retry::Failure,
    },
    status::Overload,
};

/// Until the first part of the response arrives, it may be retried on another node.
#[derive(Debug)]
pub(crate) struct PullMessage;

#[derive(Clone)]
pub(crate) struct PullCall {
    pub(crate) request: PullMessageRequest,
    /// The account that the buffered response is charged to.
    pub(crate) account: Arc<Account>,
}

impl Operation for PullMessage {
    type Request = PullCall;
    type Response = PullStream;
    const LANE: Lane = Lane::Streams;
    /// Leaders end an empty pull 100 ms before the deadline; that response must get through.
    const MARGIN: Duration = Duration::from_millis(30);

    fn polling_full(call: &Self::Request) -> Option<impl FnOnce() -> Self::Response> {
        Some(|| empty_pull(Overload::Polls, call.request.offset))
    }

    async fn local(
        local: &dyn Local,
        caller: &Caller,
        PullCall { request, account }: Self::Request,
    ) -> Result<Self::Response, Failure> {
        let offset = request.offset;
        let parts = buffer(local.pull_message(caller, request).await?, &account, Origin::Local);
        let parts = parts.await.map_err(|status| classify(&status))?;
        Ok(parts.unwrap_or_else(|| empty_pull(Overload::Responses, offset)))
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let (metadata, extensions, PullCall { request: message, account }) = request.into_parts();
        let offset = message.offset;
        let request = Request::from_parts(metadata, extensions, message);
        let parts = messaging(channel).pull_message(request).await?.into_inner();
        let parts = buffer(Box::pin(parts), &account, Origin::Remote).await?;
        Ok(parts.unwrap_or_else(|| empty_pull(Overload::Responses, offset)))
    }
}

unary!(UpdateOffset, update_offset, UpdateOffsetRequest, UpdateOffsetResponse);
unary!(GetOffset, get_offset, GetOffsetRequest, GetOffsetResponse);
unary!(QueryOffset, query_offset, QueryOffsetRequest, QueryOffsetResponse);

/// Lists the live members of a consumer group that share a topic's queues, in ascending order.
#[derive(Debug)]
pub(crate) struct ListMembers;

#[derive(Clone)]
pub(crate) struct MembersQuery {
    pub(crate) group: ConsumerGroup,
    pub(crate) topic: Topic,
}

impl Operation for ListMembers {
    type Request = MembersQuery;
    type Response = Vec<ClientId>;
    const LANE: Lane = Lane::Unary;

    async fn local(
        local: &dyn Local,
        _: &Caller,
        MembersQuery { group, topic }: Self::Request,
    ) -> Result<Self::Response, Failure> {
        Ok(local.group_members(&group, &topic).await?)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        let (metadata, extensions, MembersQuery { group, topic }) = request.into_parts();
        let message = ListMembersRequest { group: group.to_string(), topic: topic.to_string() };
        let request = Request::from_parts(metadata, extensions, message);
        let response = sessions(channel).list_members(request).await?.into_inner();
        let members = response.client_ids.iter().map(|id| id.parse::<ClientId>());
        members.collect::<Result<_, _>>().map_err(|error| Status::data_loss(error.to_string()))
    }
}
