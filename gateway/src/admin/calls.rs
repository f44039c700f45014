//! The calls to one leader.

use proto::admin::{
    ChangeMembershipRequest, ChangeMembershipResponse, ChangeRequest, ChangeResponse,
    DescribeTopicRequest, DescribeTopicResponse, Error, GroupProgressRequest,
    GroupProgressResponse, ListConnectionsRequest, ListConnectionsResponse, ListGroupsRequest,
    ListGroupsResponse, ListInFlightRequest, ListInFlightResponse, ListQuotasRequest,
    ListQuotasResponse, ListTimersRequest, ListTimersResponse, ListTopicsRequest,
    ListTopicsResponse, ListTransactionsRequest, ListTransactionsResponse, PutGroupRequest,
    PutGroupResponse, PutTopicRequest, PutTopicResponse, QueryMessagesRequest,
    QueryMessagesResponse, RaftStatusRequest, RaftStatusResponse, RedriveDeadLettersRequest,
    RedriveDeadLettersResponse, ResetOffsetsRequest, ResetOffsetsResponse,
    ResolveTransactionRequest, ResolveTransactionResponse, TrackMessageRequest,
    TrackMessageResponse, TransferLeaderRequest, TransferLeaderResponse, admin_client::AdminClient,
    error::Fate,
};
use proto::limits::GRPC_BYTES;
use tonic::{Request, Status, transport::Channel};

use crate::{
    Caller, Local,
    forward::{channels::Lane, operation::Operation, retry::Failure},
};

/// Refuses a change of which an attempt before may have been made: another one may have followed it
/// since, which is what this one is refused for.
fn may_be_made(error: Error) -> Error {
    if error.fate() != Fate::Rejected {
        return error;
    }
    let message = format!("it may have been made; when it was asked for again: {}", error.message);
    Error { fate: Fate::Unknown.into(), message }
}

macro_rules! call {
    ($name:ident, $rpc:ident, $request:ident, $response:ident $(, $doubted:ident)?) => {
        #[derive(Debug)]
        pub(super) struct $name;

        impl Operation for $name {
            type Request = $request;
            type Response = $response;
            const LANE: Lane = Lane::Unary;

            $(fn doubted(mut answer: Self::Response) -> Self::Response {
                answer.error = answer.error.map($doubted);
                answer
            })?

            /// A leader is always called over the network, also when it is this very node: it tells
            /// what it does itself from what it passes on by the mark of the hop.
            async fn local<L: Local>(
                _: &L,
                _: &Caller,
                _: Self::Request,
            ) -> Result<Self::Response, Failure> {
                Err(Failure::NotDone { leader: None })
            }

            async fn remote(
                channel: Channel,
                request: Request<Self::Request>,
            ) -> Result<Self::Response, Status> {
                let mut client = AdminClient::new(channel).max_decoding_message_size(GRPC_BYTES);
                Ok(client.$rpc(request).await?.into_inner())
            }
        }
    };
}

call!(PutTopic, put_topic, PutTopicRequest, PutTopicResponse, may_be_made);
call!(ListTopics, list_topics, ListTopicsRequest, ListTopicsResponse);
call!(DescribeTopicQueues, describe_topic, DescribeTopicRequest, DescribeTopicResponse);
call!(PutGroup, put_group, PutGroupRequest, PutGroupResponse, may_be_made);
call!(ListGroups, list_groups, ListGroupsRequest, ListGroupsResponse);
call!(GroupProgress, group_progress, GroupProgressRequest, GroupProgressResponse);
call!(
    RedriveDeadLetters,
    redrive_dead_letters,
    RedriveDeadLettersRequest,
    RedriveDeadLettersResponse,
    may_be_made
);
call!(ListConnections, list_connections, ListConnectionsRequest, ListConnectionsResponse);
call!(ListTransactions, list_transactions, ListTransactionsRequest, ListTransactionsResponse);
call!(
    ResolveTransaction,
    resolve_transaction,
    ResolveTransactionRequest,
    ResolveTransactionResponse,
    may_be_made
);
call!(Change, change, ChangeRequest, ChangeResponse, may_be_made);
call!(ListQuotas, list_quotas, ListQuotasRequest, ListQuotasResponse);
call!(TransferLeader, transfer_leader, TransferLeaderRequest, TransferLeaderResponse, may_be_made);
call!(
    ChangeMembership,
    change_membership,
    ChangeMembershipRequest,
    ChangeMembershipResponse,
    may_be_made
);
call!(RaftStatus, raft_status, RaftStatusRequest, RaftStatusResponse);
call!(ResetOffsets, reset_offsets, ResetOffsetsRequest, ResetOffsetsResponse, may_be_made);
call!(QueryMessages, query_messages, QueryMessagesRequest, QueryMessagesResponse);
call!(ListTimers, list_timers, ListTimersRequest, ListTimersResponse);
call!(ListInFlight, list_in_flight, ListInFlightRequest, ListInFlightResponse);
call!(TrackMessage, track_message, TrackMessageRequest, TrackMessageResponse);
