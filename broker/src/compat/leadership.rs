//! Starts and stops the leader's tasks.

pub use crate::node::leadership::follow;
