//! The admin RPCs as operations on a single leader.

use prost::Message;
use proto::{
    admin::{self, Error, admin_client::AdminClient, admin_server::Admin, error::Fate},
    limits::GRPC_BYTES,
    users::{self, user_records_client::UserRecordsClient},
};
use tonic::{Request, Status, transport::Channel};

use crate::{
    Caller, Local,
    auth::Declared,
    delegate::RpcFuture,
    forward::{
        channels::Lane,
        operation::{self, Operation},
        retry::{Failure, Retry},
    },
};

/// An operation that a fan-out sends to leaders.
pub(super) trait Call: Operation {
    /// Whether a repeated request has the same effect and response as a single one.
    fn is_idempotent(_request: &Self::Request) -> bool {
        true
    }

    fn retry(request: &Self::Request) -> Retry {
        if Self::is_idempotent(request) { Retry::Idempotent } else { Retry::IfNotApplied }
    }
}

// The declaration of an admin RPC implements it for that RPC.
impl Call for ReadUsers {}
impl Call for WriteUser {}
impl Call for operation::DescribeTopic {}
impl Call for operation::group_options::ListGroupOptions {}
impl Call for operation::queues::QueueConfigs {}

/// An RPC of the admin service, as `admin.proto` defines it.
pub(super) trait Method: Operation<Request: Message + Declared, Response: Message> {
    const REQUEST_TYPE: &'static str;
    const RESPONSE_TYPE: &'static str;

    /// Calls this method of `service`.
    fn call(service: &dyn Admin, request: Request<Self::Request>) -> RpcFuture<'_, Self::Response>;
}

/// Turns the rejection of a retried change into an unknown outcome. The earlier attempt may have
/// been applied, and the retry may be rejected only because another change followed it.
fn to_unknown_outcome(error: Error) -> Error {
    if error.fate() != Fate::Rejected {
        return error;
    }
    let message = format!("the change may have been applied; the retry failed: {}", error.message);
    Error { fate: Fate::Unknown.into(), message, ..Default::default() }
}

macro_rules! call {
    ($name:ident, $client:ident::$rpc:ident($request:ty) -> $response:ty, $mark:expr) => {
        #[derive(Debug)]
        pub(super) struct $name;

        impl Operation for $name {
            type Request = $request;
            type Response = $response;
            const LANE: Lane = Lane::Unary;

            fn mark_unconfirmed(mut response: Self::Response) -> Self::Response {
                let mark: fn(&mut $response) = $mark;
                mark(&mut response);
                response
            }

            /// Never called: a fan-out uses a channel for every leader, this node included.
            async fn local(
                _: &dyn Local,
                _: &Caller,
                _: Self::Request,
            ) -> Result<Self::Response, Failure> {
                Err(Failure::NotDone { leader: None })
            }

            async fn remote(
                channel: Channel,
                request: Request<Self::Request>,
            ) -> Result<Self::Response, Status> {
                let mut client = $client::new(channel).max_decoding_message_size(GRPC_BYTES);
                Ok(client.$rpc(request).await?.into_inner())
            }
        }
    };
}

macro_rules! admin_calls {
    // The only response without an error field.
    (@mark_unconfirmed Digest $request:ident) => { |_| () };
    (@mark_unconfirmed $name:ident $request:ident) => {
        |response| if admin::$request::IS_CHANGE {
            response.error = response.error.take().map(to_unknown_outcome);
        }
    };
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {$(
        call!(
            $name,
            AdminClient::$rpc(admin::$request) -> admin::$response,
            admin_calls!(@mark_unconfirmed $name $request)
        );

        impl Method for $name {
            const REQUEST_TYPE: &'static str = stringify!($request);
            const RESPONSE_TYPE: &'static str = stringify!($response);

            fn call(
                service: &dyn Admin,
                request: Request<Self::Request>,
            ) -> RpcFuture<'_, Self::Response> {
                service.$rpc(request)
            }
        }
    )*};
}
proto::with_admin_rpcs!(admin_calls);

call!(ReadUsers, UserRecordsClient::read(users::ReadRequest) -> users::Records, |_| ());
call!(
    WriteUser,
    UserRecordsClient::write(users::WriteRequest) -> users::WriteResponse,
    |response| response.error = response.error.take().map(to_unknown_outcome)
);
