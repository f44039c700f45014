//! Users and their policies.

pub(crate) mod commands;
mod keys;
pub(crate) mod records;

pub(crate) use commands::PutUser;
