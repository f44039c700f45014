//! The gRPC services for clients, access points and other nodes.

mod ack_message;
mod change_invisible_duration;
mod end_transaction;
mod forward_to_dead_letter_queue;
mod offsets;
mod pull_message;
mod recall_message;
mod receive_message;
mod send_message;
pub mod sessions;
mod sync_lite_subscription;
pub mod user_records;
