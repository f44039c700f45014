//! The replicated topics and their consume queues.

pub(crate) mod changes;
mod close_queues;
mod delete;
pub(crate) mod entries;
mod put;
mod put_queues;
#[cfg(test)]
mod queues_test;
pub(crate) mod read_ahead;
pub(crate) mod remove;
mod retire;
mod subscribe;
pub(crate) mod tails;
pub(crate) mod topics;
mod view;
