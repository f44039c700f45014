//! Fault hooks for tests.

pub use crate::settings::fault::{Fault, Hold};
