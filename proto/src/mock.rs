//! Support for fake servers, in tests and in `mqbench echo`.

use std::pin::Pin;

use tonic::{Request, Response, Status, Streaming, codegen::tokio_stream::Stream};

use crate::v2::{
    self,
    messaging_service_server::{MessagingService, MessagingServiceServer},
};

/// The result of an RPC.
pub type RpcResult<T> = Result<Response<T>, Status>;

/// The responses of a streaming RPC.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Serves a [`MessagingMock`] as a [`MessagingService`].
#[derive(Debug)]
pub struct MockService<T>(T);

macro_rules! messaging_mock {
    ($($rpc:ident($request:ty) -> $response:ty;)*) => {
        /// [`MessagingService`] with a default for every RPC, which returns `UNIMPLEMENTED`.
        #[tonic::async_trait]
        pub trait MessagingMock: Send + Sync + Sized + 'static {
            /// The error message of the RPCs that the mock does not implement.
            const UNIMPLEMENTED: &'static str = "not implemented by this mock";

            $(async fn $rpc(&self, _: Request<$request>) -> RpcResult<$response> {
                Err(Status::unimplemented(Self::UNIMPLEMENTED))
            })*

            /// The service to add to a tonic server.
            fn into_server(self) -> MessagingServiceServer<MockService<Self>> {
                MessagingServiceServer::new(MockService(self))
            }
        }

        #[tonic::async_trait]
        impl<T: MessagingMock> MessagingService for MockService<T> {
            type ReceiveMessageStream = ResponseStream<v2::ReceiveMessageResponse>;
            type PullMessageStream = ResponseStream<v2::PullMessageResponse>;
            type TelemetryStream = ResponseStream<v2::TelemetryCommand>;

            $(async fn $rpc(&self, request: Request<$request>) -> RpcResult<$response> {
                self.0.$rpc(request).await
            })*
        }
    };
}

messaging_mock! {
    query_route(v2::QueryRouteRequest) -> v2::QueryRouteResponse;
    heartbeat(v2::HeartbeatRequest) -> v2::HeartbeatResponse;
    send_message(v2::SendMessageRequest) -> v2::SendMessageResponse;
    query_assignment(v2::QueryAssignmentRequest) -> v2::QueryAssignmentResponse;
    receive_message(v2::ReceiveMessageRequest) -> ResponseStream<v2::ReceiveMessageResponse>;
    ack_message(v2::AckMessageRequest) -> v2::AckMessageResponse;
    forward_message_to_dead_letter_queue(v2::ForwardMessageToDeadLetterQueueRequest)
        -> v2::ForwardMessageToDeadLetterQueueResponse;
    pull_message(v2::PullMessageRequest) -> ResponseStream<v2::PullMessageResponse>;
    update_offset(v2::UpdateOffsetRequest) -> v2::UpdateOffsetResponse;
    get_offset(v2::GetOffsetRequest) -> v2::GetOffsetResponse;
    query_offset(v2::QueryOffsetRequest) -> v2::QueryOffsetResponse;
    end_transaction(v2::EndTransactionRequest) -> v2::EndTransactionResponse;
    telemetry(Streaming<v2::TelemetryCommand>) -> ResponseStream<v2::TelemetryCommand>;
    notify_client_termination(v2::NotifyClientTerminationRequest)
        -> v2::NotifyClientTerminationResponse;
    change_invisible_duration(v2::ChangeInvisibleDurationRequest)
        -> v2::ChangeInvisibleDurationResponse;
    recall_message(v2::RecallMessageRequest) -> v2::RecallMessageResponse;
    sync_lite_subscription(v2::SyncLiteSubscriptionRequest) -> v2::SyncLiteSubscriptionResponse;
}

macro_rules! partial_admin {
    ($($name:ident $method:ident($request:ident) -> $response:ident;)*) => {
        /// An admin service for tests, which implements only the RPCs that it is asked.
        #[tonic::async_trait]
        pub trait PartialAdmin: Send + Sync + 'static {$(
            async fn $method(
                &self,
                _: tonic::Request<crate::admin::$request>,
            ) -> tonic::Result<tonic::Response<crate::admin::$response>> {
                Err(tonic::Status::unimplemented(stringify!($name)))
            }
        )*}

        #[tonic::async_trait]
        impl<T: PartialAdmin> crate::admin::admin_server::Admin for T {$(
            async fn $method(
                &self,
                request: tonic::Request<crate::admin::$request>,
            ) -> tonic::Result<tonic::Response<crate::admin::$response>> {
                PartialAdmin::$method(self, request).await
            }
        )*}
    };
}

with_admin_rpcs!(partial_admin);
