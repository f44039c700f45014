//! Fault hooks for tests.

pub use crate::engine::fault::{Fault, Hold};
