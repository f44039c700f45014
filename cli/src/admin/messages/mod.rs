//! Commands that send, read and query messages, including delayed and half messages.

pub(super) mod consume_message;
pub(super) mod query;
pub(super) mod send_message;
pub(super) mod send_time;
mod tier_search;
pub(super) mod timers;
mod tracks;
pub(super) mod transaction;
