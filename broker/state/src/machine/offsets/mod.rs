//! Consumer offsets: commits, resets, and the subscriptions of pull consumers.

pub mod admissions;
pub(crate) mod commands;
pub(crate) mod commit;
pub mod forks;
pub mod former_readers;
pub(crate) mod keys;
mod reset;
mod subscribe;

pub(crate) use commands::{CommitOffset, FollowReset, ResetOffsets};

use crate::{
    machine::base::Core, machine::catalog::Catalog, machine::subscriptions::Subscriptions,
};

/// The parts of the state that these commands use.
pub(crate) struct OffsetApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) subscriptions: &'a mut Subscriptions,
}
