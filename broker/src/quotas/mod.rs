//! Rate limits of topics, consumer groups and clients. The state stores them; the leader enforces
//! them.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
