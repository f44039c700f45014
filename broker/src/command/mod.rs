//! Replicated commands: every change to a broker group's state is one `Command`.
//!
//! The leader proposes a command, Raft replicates it, and every replica applies it in log order.
//! Its encoding is described in `docs/protocol/commands.md` and never changes meaning: a new layout
//! gets a new tag.

pub(crate) mod codec;
#[cfg(test)]
mod codec_test;
pub mod level;
pub(crate) mod mark;
mod ordered_codec;
pub(crate) mod outcome;

pub use crate::compat::command::*;
