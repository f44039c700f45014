//! Items that only RaftMQ's own crates use. They are no interface, and change with any release.

pub use crate::legacy::raft_metadata;
pub use crate::remoting::wide_ticket::{WideTicket, topic_id_in};

/// The identity of this build.
pub mod build_info {
    pub use crate::build_info::{FEATURE_LEVEL, current, describe, set_commit, version_text};
}

/// The differences between replicas.
pub mod differences {
    pub use crate::differences::{describe, find, nodes};
}

/// The limits within which a batch of sends waits for the producers that the previous one has just acknowledged.
pub mod linger {
    pub use crate::linger::{ENOUGH_SENDS, MAX_WAIT, MIN_SENDS};
}
