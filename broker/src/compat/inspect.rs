//! `broker inspect`: checks a data directory offline.

pub use crate::inspect::Inspect;
