//! Responses to ReceiveMessage and PullMessage, with their messages still encoded.
//!
//! They replace the `apache.rocketmq.v2` types of the same names and are identical on the wire.
//! Stored messages are sent without being decoded ([`EncodedMessage`](crate::EncodedMessage)), and
//! a forwarding node does not parse them. Decode a message with `v2::Message::decode(bytes)`; its
//! body is then a slice of these bytes.

use prost::Message;

/// One item of the ReceiveMessage response stream.
#[derive(Clone, PartialEq, Message)]
pub struct ReceiveMessageResponse {
    /// The item's content.
    #[prost(oneof = "receive_message_response::Content", tags = "1, 2, 3")]
    pub content: Option<receive_message_response::Content>,
}

/// Nested types of [`ReceiveMessageResponse`].
pub mod receive_message_response {
    use bytes::Bytes;
    use prost::Oneof;

    use crate::v2;

    /// The content of a stream item. The status is sent first.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Content {
        /// The status of the call.
        #[prost(message, tag = "1")]
        Status(v2::Status),
        /// An encoded [`v2::Message`].
        #[prost(bytes = "bytes", tag = "2")]
        Message(Bytes),
        /// When the messages were delivered.
        #[prost(message, tag = "3")]
        DeliveryTimestamp(prost_types::Timestamp),
    }
}

/// One item of the PullMessage response stream.
#[derive(Clone, PartialEq, Message)]
pub struct PullMessageResponse {
    /// The item's content.
    #[prost(oneof = "pull_message_response::Content", tags = "1, 2, 3")]
    pub content: Option<pull_message_response::Content>,
}

/// Nested types of [`PullMessageResponse`].
pub mod pull_message_response {
    use bytes::Bytes;
    use prost::Oneof;

    use crate::v2;

    /// The content of a stream item. The status is sent first.
    #[derive(Clone, PartialEq, Oneof)]
    pub enum Content {
        /// The status of the call.
        #[prost(message, tag = "1")]
        Status(v2::Status),
        /// An encoded [`v2::Message`].
        #[prost(bytes = "bytes", tag = "2")]
        Message(Bytes),
        /// The offset to pull from next.
        #[prost(int64, tag = "3")]
        NextOffset(i64),
    }
}
