//! Commands for tiered storage.

mod damage;
pub(super) mod recovery;
mod selection;
pub(super) mod status;
pub(super) mod verify;
