//! Expires and relocates messages.

pub(crate) mod commands;
mod expire;
mod relocate;

pub(crate) use commands::{Expire, Reference, Relocate};
