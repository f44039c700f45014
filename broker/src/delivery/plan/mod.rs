//! Chooses the messages to propose for a receive call. The state machine decides what is granted.

mod fifo;
mod lite;
mod message_groups;
#[cfg(test)]
mod priority_test;
mod queues;
mod skipped;
mod unordered;

pub(crate) use fifo::{Looked, plan_in_order};
pub(crate) use lite::plan_lite;
pub(crate) use message_groups::Blocks;
pub(crate) use queues::Looking;
pub(crate) use skipped::Skipped;
pub(crate) use unordered::{HIGHEST_FIRST, Plan, Queues, Wish, plan};
