//! Changes of a topic's queues. They alter routes and never remove a message: only retention and
//! the deletion of the topic do.

mod put;
pub(crate) mod remove;
mod subscribe;
#[cfg(test)]
mod tests;
