//! Lite topics and their subscriptions.
//!
//! A lite topic is a queue of its parent with an id from [`proto::lite::FIRST_QUEUE`] on. The queue
//! is one message group, so FIFO delivery keeps its order.

#[cfg(test)]
mod apply_test;
pub(crate) mod commands;
#[cfg(test)]
mod commands_test;
pub(crate) mod queues;
mod sync;

pub(crate) use commands::LiteCommand;

use crate::machine::base::Core;
use crate::machine::catalog::Catalog;
use crate::machine::dead_letters::DeadLetters;
use crate::machine::offsets::OffsetApplier;
use crate::machine::queues::Queues;
use crate::machine::subscriptions::Subscriptions;

/// The parts of the state that these commands use.
pub(crate) struct LiteApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) queues: &'a mut Queues,
    pub(super) subscriptions: &'a mut Subscriptions,
    pub(super) dead_letters: &'a mut DeadLetters,
}

impl LiteApplier<'_> {
    fn offset_applier(&mut self) -> OffsetApplier<'_> {
        let Self { core, catalog, subscriptions, .. } = self;
        OffsetApplier { core, catalog, subscriptions }
    }
}
