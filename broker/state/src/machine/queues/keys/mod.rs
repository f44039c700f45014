//! Records in the store.

pub mod consume_queue;
pub mod dedupe;
pub(crate) mod history;
pub mod key_log;
pub(crate) mod key_summary;
pub(crate) mod key_window;
pub mod message_key;
pub mod retained;
pub mod retry;
pub(crate) mod send_key;
