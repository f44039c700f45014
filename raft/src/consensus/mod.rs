//! The binding to openraft: its types, the state machine adapter, and linearizable reads.

pub(crate) mod machine;
pub(crate) mod read_barrier;
pub(crate) mod types;
