//! The binding to openraft: its types and the state machine adapter.

pub(crate) mod machine;
pub(crate) mod server_changes;
pub(crate) mod types;
