//! The leader's operations on offsets.

mod classic;
mod client_reset;
pub(crate) mod commit;
pub(crate) mod deferred;
pub(crate) mod pulled;
pub(crate) mod restore_fence;
pub(crate) mod resumed;
mod start;
mod view;
