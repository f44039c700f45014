//! Starts and stops the leader's tasks.

pub use crate::leadership::follow;
