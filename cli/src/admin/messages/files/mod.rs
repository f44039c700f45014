//! exportMessages and importMessages: the messages of a topic as JSON Lines.

pub(crate) mod export;
pub(crate) mod import;
mod input;
mod omitted;
mod pace;
