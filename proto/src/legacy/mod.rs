//! Legacy encodings: data that the releases put into fields and headers that do not declare it,
//! because their messages can gain no field. Nodes of those releases still send and expect them.
//!
//! Do not add to them. New wire data gets a declared field in an extensible message, or a new RPC.

pub(crate) mod carried_commit;
pub(crate) mod delivery_report;
pub mod raft_metadata;
pub(crate) mod refusal;
pub mod scope;
pub(crate) mod search;
