//! The gRPC services of an access point, with their message size limits.

use proto::{
    forward::forward_server::ForwardServer, limits::GRPC_BYTES,
    produce::produce_server::ProduceServer, v2::messaging_service_server::MessagingServiceServer,
};

pub(crate) fn messaging_server<T>(service: T) -> MessagingServiceServer<T> {
    MessagingServiceServer::new(service)
        .max_decoding_message_size(GRPC_BYTES)
        .max_encoding_message_size(GRPC_BYTES)
}

pub(crate) fn produce_server<T>(service: T) -> ProduceServer<T> {
    ProduceServer::new(service)
        .max_decoding_message_size(GRPC_BYTES)
        .max_encoding_message_size(GRPC_BYTES)
}

pub(crate) fn forward_server<T>(service: T) -> ForwardServer<T> {
    ForwardServer::new(service).max_decoding_message_size(GRPC_BYTES)
}
