//! gRPC adapters: translation between wire messages and the broker's operations.

mod ack_message;
pub(crate) mod admin;
mod admin_lite;
mod admin_node;
mod admin_queries;
mod admin_queues;
mod admin_topics;
mod administration;
pub(crate) mod backup;
mod change_invisible_duration;
mod classic;
mod end_transaction;
mod forward_to_dead_letter_queue;
pub(crate) mod guard;
pub(crate) mod local;
mod membership;
mod offsets;
mod pull_message;
mod recall_message;
mod receive_message;
pub(crate) mod replicas;
mod send_message;
pub(crate) mod sessions;
pub mod status;
mod sync_lite_subscription;
pub(crate) mod user_records;

pub use crate::compat::grpc::*;
