//! Fault hooks for tests.

pub use crate::fault::{Fault, Hold};
