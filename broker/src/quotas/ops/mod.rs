//! Sets and enforces quotas on the leader.

mod admin;
pub(crate) mod buckets;
mod enforce;
