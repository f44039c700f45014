//! Consumer offsets: commits, resets, start positions, and consumers that outlived a restore.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
