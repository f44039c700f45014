//! `broker restore`: creates a replica from a backup.

pub use crate::node::backup::command::Restore;
