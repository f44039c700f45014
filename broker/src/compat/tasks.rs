//! The leader's background tasks.

pub use crate::tasks::{renew_until, start};
