//! Applies the commands of lite topics, and answers queries about them.

pub(crate) mod apply;
mod attributes;
pub(crate) mod lite_queues;
mod queues;
pub(crate) mod registry;
mod sync;
#[cfg(test)]
mod tests;
pub(crate) mod view;
