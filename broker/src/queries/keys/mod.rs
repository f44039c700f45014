//! The store's records of the key index.

pub(crate) mod key_log;
pub(crate) mod key_summary;
pub(crate) mod message_key;
