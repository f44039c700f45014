//! Names of the gRPC metadata that clients send with their requests.

/// Identifies the client. The only required header.
pub const CLIENT_ID: &str = "x-mq-client-id";
/// `JAVA`, `GO`, `PYTHON`, `HTTP` (Node.js), `RUST`, `CPP` or `DOTNET`. Any value must be accepted.
pub const LANGUAGE: &str = "x-mq-language";
pub const CLIENT_VERSION: &str = "x-mq-client-version";
pub const PROTOCOL: &str = "x-mq-protocol";
/// The namespace of every resource in the request that has none of its own.
pub const NAMESPACE: &str = "x-mq-namespace";
/// The text that the signature covers.
pub const DATE_TIME: &str = "x-mq-date-time";
pub const AUTHORIZATION: &str = "authorization";
pub const SESSION_TOKEN: &str = "x-mq-session-token";
/// The preferred broker group of a send, because the client chose one of its queues. Only a hint;
/// no official client sends it.
pub const BROKER_NAME: &str = "x-raftmq-broker-name";
/// On ReceiveMessage, with any value: the client accepts CRC-32 digests instead of MD5, and up to
/// [`crate::limits::BULK_RECEIVE_BATCH`] messages. On PullMessage: it accepts
/// [batches of stored messages](crate::encoded_message::batch). No official client sends it.
pub const BULK_RECEIVE: &str = "x-raftmq-bulk-receive";
/// On a NameServer's response to a registration: when its certificate expires, ms since 1970.
pub const CERTIFICATE_EXPIRY: &str = "x-raftmq-certificate-expiry";
/// With any value, on a Watch request or on the response to a registration: the sender accepts the
/// changed topics in place of all.
pub const TOPIC_CHANGES: &str = "x-raftmq-topic-changes";
