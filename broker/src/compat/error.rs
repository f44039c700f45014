//! The errors of operations.

pub use crate::engine::error::{Bound, Error, ErrorOutcome, LiteError};

#[doc(hidden)]
pub use self::ErrorOutcome as Fate;
