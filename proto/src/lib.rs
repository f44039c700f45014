//! Protobuf definitions, validated types and limits.
//!
//! The generated modules hold the wire messages. The other modules parse them into types that are
//! validated once and trusted from then on.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod acl;
pub mod address;
pub mod backup;
mod build_info;
pub mod clock;
mod codec;
mod compat;
mod credentials;
mod differences;
pub mod encoded_message;
mod error_chain;
mod files;
pub mod filter;
pub mod framed;
pub mod header;
pub mod home;
pub mod hop;
mod import;
#[doc(hidden)]
pub mod internal;
mod legacy;
pub mod limits;
mod linger;
pub mod lite;
mod locks;
#[doc(hidden)]
pub mod lookup;
pub mod message;
#[doc(hidden)]
pub mod mock;
pub mod name;
#[doc(hidden)]
pub mod net;
pub mod operator;
mod placement;
pub mod position;
pub mod queues;
pub mod recall_handle;
pub mod receipt_handle;
pub mod remoting;
mod responses;
mod send_message;
mod spec;
mod standby;
pub mod text;
mod token_bucket;
pub mod topic_attributes;
mod trace;
pub mod transaction_id;
mod type_hints;
pub mod units;
pub mod wire;

pub use clock::Timestamp;
pub use compat::*;
pub use credentials::Credentials;
pub use encoded_message::EncodedMessage;
pub use filter::{Filter, InvalidFilter, TagFilter, tag_hash};
pub use legacy::scope;
pub use message::InvalidMessage;
pub use name::{
    BrokerName, ClientId, ConsumerGroup, InvalidName, MessageGroup, MessageId, NameKind, Topic,
};
pub use position::{Queue, QueueId, QueueOffset};
pub use recall_handle::{InvalidRecallHandle, RecallHandle};
pub use receipt_handle::{InvalidReceiptHandle, ReceiptHandle};
pub use send_message::SendMessageRequest;
pub use transaction_id::{InvalidTransactionId, TransactionId};

/// `apache.rocketmq.v2`: the protocol of the official clients.
pub mod v2 {
    #![allow(
        missing_debug_implementations,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::allow_attributes_without_reason,
        clippy::doc_markdown,
        reason = "generated"
    )]
    pub use crate::{
        SendMessageRequest,
        responses::{
            PullMessageResponse, ReceiveMessageResponse, pull_message_response,
            receive_message_response,
        },
    };
    tonic::include_proto!("apache.rocketmq.v2");
    tonic::include_proto!("official_admin/apache.rocketmq.v2");
}

/// Declares the module of generated code for one of our packages.
macro_rules! generated_module {
    ($(#[$doc:meta])* $name:ident, $package:literal) => {
        $(#[$doc])*
        pub mod $name {
            #![allow(
                missing_debug_implementations,
                unreachable_pub,
                unused_qualifications,
                clippy::all,
                clippy::allow_attributes_without_reason,
                reason = "generated"
            )]
            tonic::include_proto!($package);
        }
    };
}

generated_module! {
    /// `raftmq.raft.v1`: between the replicas of one broker group.
    raft_rpc, "raftmq.raft.v1"
}
generated_module! {
    /// `raftmq.registry.v1`: brokers and access points to NameServers.
    registry, "raftmq.registry.v1"
}
generated_module! {
    /// `raftmq.session.v1`: access points to the leaders of broker groups.
    session, "raftmq.session.v1"
}
generated_module! {
    /// `raftmq.admin.v1`: administration.
    admin, "raftmq.admin.v1"
}
generated_module! {
    /// `raftmq.replicas.v1`: comparing the replicas of a broker group.
    replicas, "raftmq.replicas.v1"
}
generated_module! {
    /// `raftmq.produce.v1`: sends in a stream.
    produce, "raftmq.produce.v1"
}

generated_module! {
    /// `raftmq.backup.v1`: backups of a broker group.
    backup_rpc, "raftmq.backup.v1"
}

generated_module! {
    /// `raftmq.users.v1`: users and their policies.
    users, "raftmq.users.v1"
}

generated_module! {
    /// `raftmq.classic.v1`: access points to leaders, for clients of the remoting protocol.
    classic, "raftmq.classic.v1"
}

generated_module! {
    /// `raftmq.forward.v1`: access points to leaders, sends in a stream.
    forward, "raftmq.forward.v1"
}

generated_module! {
    /// `raftmq.hop.v1`: classic calls in a stream, and the read index for followers.
    hop_rpc, "raftmq.hop.v1"
}

generated_module! {
    /// `raftmq.placement.v1`: the hand-over of message groups and keys between leaders.
    #[doc(hidden)]
    placement_rpc, "raftmq.placement.v1"
}

generated_module! {
    /// `raftmq.standby.v1`: standbys in a second region, and failover to them.
    #[doc(hidden)]
    standby_rpc, "raftmq.standby.v1"
}

include!(concat!(env!("OUT_DIR"), "/admin_rpcs.rs"));

/// Every message and service above as a serialized `google.protobuf.FileDescriptorSet`.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
