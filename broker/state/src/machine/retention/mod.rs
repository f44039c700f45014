//! Expires and relocates messages.

pub(crate) mod commands;
mod expire;
mod release;
mod relocate;

pub(crate) use commands::{Expire, Reference, ReleaseSegments, Relocate};
