//! Expires and relocates messages.

pub mod commands;
mod expire;
mod relocate;

pub(crate) use commands::{Expire, Reference, Relocate};
