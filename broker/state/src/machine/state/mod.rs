//! The whole state, which owns the parts of all features.

mod appliers;
pub mod replicated;

pub(crate) use replicated::State;
