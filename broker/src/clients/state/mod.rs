//! The replicated queue locks.

mod apply;
pub(crate) mod locks;
