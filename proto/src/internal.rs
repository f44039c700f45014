//! Items that only RaftMQ's own crates use. They are no interface, and change with any release.

pub use crate::legacy::raft_metadata;
pub use crate::remoting::wide_ticket::{WideTicket, topic_id_in};
