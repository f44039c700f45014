//! The effect of each call, which decides whether it is repeated at another access point.
//!
//! A call needs a row here before a session can make it.

use proto::{admin, standby_rpc, users, v2};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It changes nothing, so its outcome is never unknown.
    Read,
    /// A second attempt leaves the same state as the first.
    Idempotent,
    /// It is repeated only if the first attempt is known not to have been applied.
    NotIdempotent,
}

pub(crate) trait CallRequest: Clone {
    fn effect(&self) -> Effect;
}

pub(crate) trait CallResponse {
    /// The error that the cluster reported in the response.
    fn error_mut(&mut self) -> Option<&mut admin::Error>;
}

macro_rules! responses {
    ($($response:ty),*) => {$(
        impl CallResponse for $response {
            fn error_mut(&mut self) -> Option<&mut admin::Error> {
                self.error.as_mut()
            }
        }
    )*};
}

macro_rules! calls {
    ($effect:ident: $($request:ty => $response:ty,)*) => {
        $(
            impl CallRequest for $request {
                fn effect(&self) -> Effect {
                    Effect::$effect
                }
            }
        )*
        responses!($($response),*);
    };
}

calls! { Read:
    admin::BrokerStatsRequest => admin::BrokerStatsResponse,
    admin::BrowseMessagesRequest => admin::BrowseMessagesResponse,
    admin::ClusterStatusRequest => admin::ClusterStatusResponse,
    admin::DescribeClientsRequest => admin::DescribeClientsResponse,
    admin::DescribeReplicasRequest => admin::DescribeReplicasResponse,
    admin::DescribeTopicRequest => admin::DescribeTopicResponse,
    admin::GetConfigRequest => admin::GetConfigResponse,
    admin::GetTrafficRequest => admin::GetTrafficResponse,
    admin::GroupProgressRequest => admin::GroupProgressResponse,
    admin::ListAttributesRequest => admin::ListAttributesResponse,
    admin::ListConnectionsRequest => admin::ListConnectionsResponse,
    admin::ListGroupOptionsRequest => admin::ListGroupOptionsResponse,
    admin::ListGroupsRequest => admin::ListGroupsResponse,
    admin::ListHandoversRequest => admin::ListHandoversResponse,
    admin::ListInFlightRequest => admin::ListInFlightResponse,
    admin::ListLiteTopicsRequest => admin::ListLiteTopicsResponse,
    admin::ListPendingRequest => admin::ListPendingResponse,
    admin::ListQueueConfigsRequest => admin::ListQueueConfigsResponse,
    admin::ListQuotasRequest => admin::ListQuotasResponse,
    admin::ListSpecsRequest => admin::ListSpecsResponse,
    admin::ListStatsRequest => admin::ListStatsResponse,
    admin::ListSubscriptionsRequest => admin::ListSubscriptionsResponse,
    admin::ListTimersRequest => admin::ListTimersResponse,
    admin::ListTopicsRequest => admin::ListTopicsResponse,
    admin::ListTransactionsRequest => admin::ListTransactionsResponse,
    admin::PreviewDeletionRequest => admin::PreviewDeletionResponse,
    admin::PreviewRetentionRequest => admin::PreviewRetentionResponse,
    admin::QueryMessagesRequest => admin::QueryMessagesResponse,
    admin::QueryTracesRequest => admin::QueryTracesResponse,
    admin::RaftStatusRequest => admin::RaftStatusResponse,
    admin::ReadPendingRequest => admin::ReadPendingResponse,
    admin::ScanMessagesRequest => admin::ScanMessagesResponse,
    admin::SearchTierRequest => admin::SearchTierResponse,
    admin::TierStatusRequest => admin::TierStatusResponse,
    admin::TrackMessageRequest => admin::TrackMessageResponse,
    admin::TrackRetriesRequest => admin::TrackRetriesResponse,
    admin::VerifyTierRequest => admin::VerifyTierResponse,
    users::ListUsersRequest => users::ListUsersResponse,
}

calls! { Idempotent:
    admin::AddSubscriptionsRequest => admin::AddSubscriptionsResponse,
    admin::AdoptTierObjectsRequest => admin::AdoptTierObjectsResponse,
    admin::ChangeRequest => admin::ChangeResponse,
    admin::ChangeMembershipRequest => admin::ChangeMembershipResponse,
    admin::DrainRequest => admin::DrainResponse,
    admin::MakeSnapshotRequest => admin::MakeSnapshotResponse,
    admin::PutGroupOptionsRequest => admin::PutGroupOptionsResponse,
    admin::ReleaseHandoverRequest => admin::ReleaseHandoverResponse,
    admin::ReleaseRolloutRequest => admin::ReleaseRolloutResponse,
    admin::ResolveTransactionRequest => admin::ResolveTransactionResponse,
    admin::SkipTierObjectRequest => admin::SkipTierObjectResponse,
    users::ChangeUserRequest => users::ChangeUserResponse,
}

// `gateway/core/src/admin/rpcs.rs` gives the reason for each.
calls! { NotIdempotent:
    admin::RedriveDeadLettersRequest => admin::RedriveDeadLettersResponse,
    admin::ResendDeadLettersRequest => admin::ResendDeadLettersResponse,
    admin::ResendMessageRequest => admin::ResendMessageResponse,
    admin::ResetOffsetsRequest => admin::ResetOffsetsResponse,
    admin::TransferLeaderRequest => admin::TransferLeaderResponse,
}

responses!(
    admin::AlterSpecResponse,
    admin::ForgetTopicResponse,
    admin::ImportMessagesResponse,
    admin::PurgeMessagesResponse,
    admin::SkipRetriesResponse
);

impl CallRequest for admin::AlterSpecRequest {
    fn effect(&self) -> Effect {
        if self.dry_run {
            Effect::Read
        } else if self.create_only || !self.reassign_to.is_empty() {
            // A second attempt would be refused because of the first.
            Effect::NotIdempotent
        } else {
            Effect::Idempotent
        }
    }
}

impl CallRequest for admin::ForgetTopicRequest {
    fn effect(&self) -> Effect {
        if self.dry_run { Effect::Read } else { Effect::NotIdempotent }
    }
}

impl CallRequest for admin::ImportMessagesRequest {
    /// The nonce makes a repetition safe.
    fn effect(&self) -> Effect {
        if self.dry_run { Effect::Read } else { Effect::Idempotent }
    }
}

impl CallRequest for admin::PurgeMessagesRequest {
    /// A second attempt would not count the messages that the first one deleted.
    fn effect(&self) -> Effect {
        if self.dry_run { Effect::Read } else { Effect::NotIdempotent }
    }
}

impl CallRequest for admin::SkipRetriesRequest {
    /// A second attempt would not count the retries that the first one skipped.
    fn effect(&self) -> Effect {
        if self.dry_run { Effect::Read } else { Effect::NotIdempotent }
    }
}

/// Reads of other services, whose responses have no admin error.
macro_rules! other_reads {
    ($($request:ty => $response:ty,)*) => {$(
        impl CallRequest for $request {
            fn effect(&self) -> Effect {
                Effect::Read
            }
        }

        impl CallResponse for $response {
            fn error_mut(&mut self) -> Option<&mut admin::Error> {
                None
            }
        }
    )*};
}

other_reads! {
    standby_rpc::ListRequest => standby_rpc::ListResponse,
    v2::QueryRouteRequest => v2::QueryRouteResponse,
}
