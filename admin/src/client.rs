//! The RPCs of the admin and user services, each known by the type of its request.

use futures::future::BoxFuture;
use proto::{
    admin::{self, Error, admin_client::AdminClient, admin_server::Admin},
    users::{self, users_client::UsersClient, users_server::Users},
};
use tonic::{Request, Response, Status, transport::Channel};

/// The largest response: one page of messages from each of many brokers.
pub const MAX_RESPONSE_BYTES: usize = 1 << 30;

type Reply<'a, T> = BoxFuture<'a, Result<Response<T>, Status>>;

/// A front end's way to the admin API.
pub trait Client: Sync {
    /// The response as it is, with the error of any broker group in it.
    fn send<R: Call>(&self, request: R) -> impl Future<Output = Result<R::Response, Error>> + Send;
}

/// Decides whether a call is repeated at another access point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing, so its outcome is never unknown.
    Read,
    /// A second attempt leaves the same state as the first.
    Idempotent,
    /// It is repeated only if the first attempt is known not to have been applied.
    NotIdempotent,
}

/// How long a page should wait for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Speed {
    /// It reads a node's status, or details that a page can do without.
    Status,
    /// It reads a leader's state.
    State,
    /// It changes something, or searches the log.
    Long,
}

/// The part of a [`Call`] that follows from its `.proto` file.
pub trait Rpc: Clone + Send + 'static {
    type Response: Default + Send;

    fn remote(channel: Channel, request: Request<Self>) -> Reply<'static, Self::Response>;

    /// Calls the services of this process.
    fn local<'a>(
        admin: &'a dyn Admin,
        users: &'a dyn Users,
        request: Request<Self>,
    ) -> Reply<'a, Self::Response>;
}

/// The request of an RPC that has a row below.
pub trait Call: Rpc {
    const SPEED: Speed;

    fn effect(&self) -> Effect;

    fn error_of(response: &mut Self::Response) -> &mut Option<Error>;
}

macro_rules! rpcs {
    ($service:ident $client:ident $($rpc:ident($request:ident) -> $response:ident;)*) => {$(
        impl Rpc for $service::$request {
            type Response = $service::$response;

            fn remote(channel: Channel, request: Request<Self>) -> Reply<'static, Self::Response> {
                let mut client = $client::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
                Box::pin(async move { client.$rpc(request).await })
            }

            fn local<'a>(
                admin: &'a dyn Admin,
                users: &'a dyn Users,
                request: Request<Self>,
            ) -> Reply<'a, Self::Response> {
                Services { admin, users }.$service.$rpc(request)
            }
        }
    )*};
}

struct Services<'a> {
    admin: &'a dyn Admin,
    users: &'a dyn Users,
}

macro_rules! admin_rpcs {
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        rpcs! { admin AdminClient $($rpc($request) -> $response;)* }
    };
}
proto::with_admin_rpcs!(admin_rpcs);

rpcs! {
    users UsersClient
    list_users(ListUsersRequest) -> ListUsersResponse;
    change_user(ChangeUserRequest) -> ChangeUserResponse;
}

macro_rules! calls {
    ($($speed:ident, |$it:pat_param| $effect:expr => $($request:ty),*;)*) => {$($(
        impl Call for $request {
            const SPEED: Speed = Speed::$speed;

            fn effect(&self) -> Effect {
                let $it = self;
                $effect
            }

            fn error_of(response: &mut Self::Response) -> &mut Option<Error> {
                &mut response.error
            }
        }
    )*)*};
}

calls! {
    Status, |_| Effect::Read =>
        admin::BrokerStatsRequest, admin::ClusterStatusRequest, admin::GetConfigRequest,
        admin::ListQuotasRequest, admin::ListSpecsRequest, admin::RaftStatusRequest;
    State, |_| Effect::Read =>
        admin::DescribeClientsRequest, admin::DescribeReplicasRequest, admin::DescribeTopicRequest,
        admin::GetTrafficRequest, admin::GroupProgressRequest, admin::ListAttributesRequest,
        admin::ListConnectionsRequest, admin::ListGroupOptionsRequest, admin::ListGroupsRequest,
        admin::ListHandoversRequest, admin::ListInFlightRequest, admin::ListLiteTopicsRequest,
        admin::ListPendingRequest, admin::ListQueueConfigsRequest, admin::ListStatsRequest,
        admin::ListSubscriptionsRequest, admin::ListTopicsRequest, admin::ListTransactionsRequest,
        admin::QueryTracesRequest, admin::ReadPendingRequest, admin::TierStatusRequest,
        users::ListUsersRequest;
    Long, |_| Effect::Read =>
        admin::ListTimersRequest, admin::PlanOperationRequest,
        admin::PreviewDeletionRequest, admin::PreviewRetentionRequest, admin::QueryMessagesRequest,
        admin::ScanMessagesRequest, admin::SearchTierRequest, admin::TrackMessageRequest,
        admin::TrackRetriesRequest, admin::VerifyTierRequest;
    Long, |_| Effect::Idempotent =>
        admin::AddSubscriptionsRequest, admin::AdoptTierObjectsRequest, admin::ChangeRequest,
        admin::ChangeMembershipRequest, admin::DrainRequest, admin::MakeSnapshotRequest,
        admin::PutGroupOptionsRequest, admin::ResolveTransactionRequest,
        admin::SkipTierObjectRequest, users::ChangeUserRequest;
    // A second attempt would depose the new leader.
    Long, |_| Effect::NotIdempotent => admin::TransferLeaderRequest;
    // The nonce makes a repetition safe.
    Long, |import| if import.dry_run { Effect::Read } else { Effect::Idempotent } =>
        admin::ImportMessagesRequest;
    Long, |apply| if apply.is_idempotent() { Effect::Idempotent } else { Effect::NotIdempotent } =>
        admin::ApplyOperationRequest;
    Long, |alter| effect_of_alter(alter) => admin::AlterSpecRequest;
}

fn effect_of_alter(request: &admin::AlterSpecRequest) -> Effect {
    if request.dry_run {
        Effect::Read
    } else if request.create_only || !request.reassign_to.is_empty() {
        // A second attempt would be refused because of the first.
        Effect::NotIdempotent
    } else {
        Effect::Idempotent
    }
}
