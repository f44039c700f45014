//! Lends each feature the parts of the state that its commands use.

use super::replicated::State;
use crate::machine::dead_letters::DeadLetterApplier;
use crate::machine::lite::LiteApplier;
use crate::machine::offsets::OffsetApplier;
use crate::machine::pop::PopApplier;
use crate::machine::subscriptions::InFlightApplier;
use crate::machine::tier::TierApplier;
use crate::machine::timers::TimerApplier;
use crate::machine::transactions::TransactionApplier;

impl State {
    pub(in crate::machine) fn tier_applier(&mut self) -> TierApplier<'_> {
        let Self { core, catalog, queues, tier, applied, .. } = self;
        // A term begins with an entry without commands, so the previous entry has this one's term.
        TierApplier { core, catalog, queues, tier, term: applied.map_or(0, |id| id.term.0) }
    }

    pub(in crate::machine) fn timer_applier(&mut self) -> TimerApplier<'_> {
        let Self { core, catalog, queues, timers, .. } = self;
        TimerApplier { core, catalog, queues, timers }
    }

    pub(in crate::machine) fn transaction_applier(&mut self) -> TransactionApplier<'_> {
        let Self { core, catalog, queues, transactions, .. } = self;
        TransactionApplier { core, catalog, queues, transactions }
    }

    pub(in crate::machine) fn in_flight_applier(&mut self) -> InFlightApplier<'_> {
        let Self { core, catalog, subscriptions, .. } = self;
        InFlightApplier { core, catalog, subscriptions }
    }

    pub(in crate::machine) fn offset_applier(&mut self) -> OffsetApplier<'_> {
        let Self { core, catalog, subscriptions, .. } = self;
        OffsetApplier { core, catalog, subscriptions }
    }

    pub(in crate::machine) fn dead_letter_applier(&mut self) -> DeadLetterApplier<'_> {
        let Self { core, catalog, queues, timers, subscriptions, dead_letters, .. } = self;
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

    pub(in crate::machine) fn lite_applier(&mut self) -> LiteApplier<'_> {
        let Self { core, catalog, queues, subscriptions, dead_letters, .. } = self;
        LiteApplier { core, catalog, queues, subscriptions, dead_letters }
    }

    pub(in crate::machine) fn pop_applier(&mut self) -> PopApplier<'_> {
        let Self { core, catalog, queues, timers, subscriptions, dead_letters, .. } = self;
        PopApplier { core, catalog, queues, timers, subscriptions, dead_letters }
    }
}
