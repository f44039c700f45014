//! Looks messages up.

pub(crate) mod browse;
mod classic;
mod consumed_at;
pub(crate) mod query;
mod retries;
mod search;
