//! Applies the commands of delayed messages, and answers queries about them.

pub(crate) mod append;
mod fire;
mod recall;
pub(crate) mod timers;
pub(crate) mod view;
