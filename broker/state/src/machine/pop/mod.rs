//! Pops: deliveries of messages that stay invisible until they are acknowledged or expire.

pub(crate) mod commands;
mod fifo;
pub(crate) mod fifo_commands;
mod unordered;

pub(crate) use commands::{Pop, PopInRollout};
pub(crate) use fifo_commands::PopFifo;

use crate::machine::base::Core;
use crate::machine::catalog::Catalog;
use crate::machine::dead_letters::{DeadLetterApplier, DeadLetters};
use crate::machine::queues::Queues;
use crate::machine::subscriptions::Subscriptions;
use crate::machine::timers::Timers;

/// The parts of the state that these commands use.
pub(crate) struct PopApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) queues: &'a mut Queues,
    pub(super) timers: &'a mut Timers,
    pub(super) subscriptions: &'a mut Subscriptions,
    pub(super) dead_letters: &'a mut DeadLetters,
}

impl PopApplier<'_> {
    fn dead_letter_applier(&mut self) -> DeadLetterApplier<'_> {
        let Self { core, catalog, queues, timers, subscriptions, dead_letters } = self;
        DeadLetterApplier {
            core,
            catalog,
            queues,
            timers,
            subscriptions,
            dead_letters,
            supplied: None,
        }
    }
}
