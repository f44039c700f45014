//! Delayed messages: timers that put a stored message into its queue when it is due.

mod append;
pub(crate) mod commands;
mod drop_timers;
mod fire;
pub mod keys;
mod recall;
mod state;

pub(crate) use commands::{AppendDelayed, Fire, Recall};
pub use drop_timers::DropTimers;
pub(crate) use recall::delete_expired_recalls;
pub(crate) use state::Timers;

use crate::{machine::base::Core, machine::catalog::Catalog, machine::queues::Queues};

/// The parts of the state that these commands use.
pub(crate) struct TimerApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) queues: &'a mut Queues,
    pub(super) timers: &'a mut Timers,
}
