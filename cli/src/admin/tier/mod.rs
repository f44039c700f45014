//! Commands for tiered storage.

mod damage;
pub(super) mod recovery;
mod selection;
mod skip_missing;
pub(super) mod status;
pub(super) mod verify;
