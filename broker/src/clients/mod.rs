//! Connected producers and consumers, as access points report them, and the queue locks of orderly
//! consumers.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
