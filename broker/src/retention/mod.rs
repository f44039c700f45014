//! Retention: expires messages, and relocates the rest of old segments so that their files can be
//! deleted.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
mod preview;
pub(crate) mod state;
pub(crate) mod task;
