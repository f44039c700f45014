//! Commands that send, read and query messages, including delayed and half messages.

mod body;
pub(super) mod by_id;
pub(super) mod consume_message;
mod fields;
pub(super) mod files;
mod pending;
pub(super) mod purge;
pub(super) mod query;
mod queue_merge;
pub(super) mod resend;
pub(super) mod scan;
pub(super) mod selection;
pub(super) mod send_message;
pub(super) mod send_time;
mod tail;
mod tier_search;
mod timeline;
pub(super) mod timers;
mod tracks;
pub(super) mod transaction;
mod waiting;
