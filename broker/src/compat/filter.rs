//! The cache of parsed filter expressions.

pub use crate::delivery::filter::cache::FilterCache;

#[doc(hidden)]
pub use self::FilterCache as Compiled;
