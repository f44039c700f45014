//! The cache of parsed filter expressions.

pub use crate::operations::clients::filter_cache::FilterCache;

#[doc(hidden)]
pub use self::FilterCache as Compiled;
