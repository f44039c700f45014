//! Applies the commands of delayed messages, and answers queries about them.

pub(crate) mod append;
mod fire;
mod recall;
mod repeated;
pub(crate) mod timers;
pub(crate) mod view;
