//! Transactional messages: half messages, their resolution, and transaction checks.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
