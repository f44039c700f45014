//! Records in the store.

pub(crate) mod consume_queue;
pub(crate) mod dedupe;
pub(crate) mod history;
pub(crate) mod key_log;
pub(crate) mod key_summary;
pub(crate) mod key_window;
pub(crate) mod message_key;
pub(crate) mod retained;
pub(crate) mod retry;
pub(crate) mod send_key;
