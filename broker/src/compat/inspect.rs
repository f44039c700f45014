//! `broker inspect`: checks a data directory offline.

pub use crate::node::inspect::Inspect;
