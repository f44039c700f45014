//! Looks messages up.

mod classic;
mod consumed_at;
pub(crate) mod query;
mod search;
