//! Versioned settings that all broker groups share, and broker settings that change at run time.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
