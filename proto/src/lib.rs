//! Protobuf definitions, validated types and limits.
//!
//! The generated modules hold the wire messages. The other modules parse them into types that are
//! validated once and trusted from then on.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

include!(concat!(env!("OUT_DIR"), "/admin_rpcs.rs"));

pub mod acl;
pub mod address;
pub mod backup;
pub mod build_info;
pub mod clock;
mod codec;
mod credentials;
pub mod differences;
pub mod encoded_message;
mod error_chain;
mod files;
pub mod filter;
pub mod framed;
pub mod header;
pub mod home;
pub mod hop;
pub mod import;
pub mod legacy;
pub mod limits;
pub mod linger;
pub mod lite;
pub mod lookup;
pub mod message;
pub mod message_file;
pub mod mock;
pub mod name;
pub mod net;
pub mod operation;
pub mod operator;
pub mod placement;
pub mod position;
pub mod queues;
pub mod recall_handle;
pub mod receipt_handle;
pub mod remoting;
mod responses;
pub mod scope;
mod send_message;
pub mod spec;
pub mod standby;
pub mod text;
pub mod tls;
mod token_bucket;
pub mod topic_attributes;
pub mod trace;
pub mod transaction_id;
mod type_hints;
pub mod units;
pub mod wire;

pub use clock::Timestamp;
pub use credentials::Credentials;
pub use encoded_message::EncodedMessage;
pub use error_chain::ErrorChain;
pub use files::replace_file;
pub use filter::{Filter, InvalidFilter, TagFilter, tag_hash};
pub use message::InvalidMessage;
pub use name::{
    BrokerName, ClientId, ConsumerGroup, InvalidName, MessageGroup, MessageId, NameKind, Topic,
};
pub use position::{Queue, QueueId, QueueOffset};
pub use recall_handle::{InvalidRecallHandle, RecallHandle};
pub use receipt_handle::{InvalidReceiptHandle, ReceiptHandle};
pub use send_message::SendMessageRequest;
pub use token_bucket::{Overflow, TokenBucket};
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

/// Our packages, nested as their generated code expects.
mod raftmq {
    #![allow(
        missing_debug_implementations,
        unreachable_pub,
        unused_qualifications,
        clippy::all,
        clippy::allow_attributes_without_reason,
        reason = "generated"
    )]

    macro_rules! packages {
        ($($(#[$doc:meta])* $name:ident = $package:literal;)*) => {$(
            pub mod $name {
                $(#[$doc])*
                pub mod v1 {
                    tonic::include_proto!($package);
                }
            }
        )*};
    }

    packages! {
        /// Administration.
        admin = "raftmq.admin.v1";
        /// Backups of a broker group.
        backup = "raftmq.backup.v1";
        /// Access points to leaders, for clients of the remoting protocol.
        classic = "raftmq.classic.v1";
        /// Access points to leaders, sends in a stream.
        forward = "raftmq.forward.v1";
        /// Classic calls in a stream, and the read index for followers.
        hop = "raftmq.hop.v1";
        /// The hand-over of message groups and keys between leaders.
        placement = "raftmq.placement.v1";
        /// Sends in a stream.
        produce = "raftmq.produce.v1";
        /// Between the replicas of one broker group.
        raft = "raftmq.raft.v1";
        /// Brokers and access points to NameServers.
        registry = "raftmq.registry.v1";
        /// Comparing the replicas of a broker group.
        replicas = "raftmq.replicas.v1";
        /// Access points to the leaders of broker groups.
        session = "raftmq.session.v1";
        /// Standbys in a second region, and failover to them.
        standby = "raftmq.standby.v1";
        /// Users and their policies.
        users = "raftmq.users.v1";
    }
}

pub use raftmq::{
    admin::v1 as admin, backup::v1 as backup_rpc, classic::v1 as classic, forward::v1 as forward,
    hop::v1 as hop_rpc, placement::v1 as placement_rpc, produce::v1 as produce,
    raft::v1 as raft_rpc, registry::v1 as registry, replicas::v1 as replicas,
    session::v1 as session, standby::v1 as standby_rpc, users::v1 as users,
};

/// Every message and service above as a serialized `google.protobuf.FileDescriptorSet`.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
