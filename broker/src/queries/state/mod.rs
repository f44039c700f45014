//! The key index, and the tickets by which classic clients name queue entries.

pub(crate) mod message_keys;
mod tickets;
mod view;
