//! Topics and their queues. A change of queues alters routes and never removes a message: only
//! retention and the deletion of the topic do.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod ops;
pub(crate) mod state;
pub(crate) mod task;
