//! The leader's operations on offsets.

mod broadcast;
mod classic;
pub(crate) mod commit;
pub(crate) mod restore_fence;
pub(crate) mod resumed;
mod start;
mod view;
