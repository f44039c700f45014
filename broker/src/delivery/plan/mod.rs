//! Chooses the messages to propose for a receive call. The state machine decides what is granted.

mod fifo;
mod message_groups;
mod queues;
mod skipped;
mod unordered;

pub(crate) use fifo::{Looked, plan_in_order};
pub(crate) use message_groups::Blocks;
pub(crate) use queues::Looking;
pub(crate) use skipped::Skipped;
pub(crate) use unordered::{Plan, Queues, Wish, plan};
