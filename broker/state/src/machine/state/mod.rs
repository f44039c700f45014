//! The whole state, which owns the parts of all features.

mod appliers;
pub(crate) mod replicated;

pub(crate) use replicated::State;
