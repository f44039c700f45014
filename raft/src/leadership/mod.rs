//! This node's role, failure detection, and the reasons to transfer or avoid leadership.

pub(crate) mod drain;
pub(crate) mod failure_detector;
pub(crate) mod leader_ping;
pub(crate) mod preference;
pub(crate) mod role;
pub(crate) mod stall_monitor;
pub(crate) mod suspect;
pub(crate) mod transfer;
