//! Dispatches a `LiteCommand`.

use crate::machine::base::{ApplyContext, Outcome};
use crate::machine::lite::LiteCommand;
use crate::machine::state::State;
use crate::store;

impl State {
    pub(super) fn apply_lite(
        &mut self,
        at: ApplyContext,
        command: LiteCommand,
    ) -> Result<Outcome, store::Error> {
        let outcome = match command {
            LiteCommand::Append { lite_topic, append } => {
                return self.lite_applier().append_lite(at, lite_topic, append);
            }
            LiteCommand::Sync(c) => return self.lite_applier().sync_lite(at, &c),
            LiteCommand::Expire { topic, queues, idle_before } => {
                return self.lite_applier().expire_lite(&topic, &queues, idle_before);
            }
            LiteCommand::Suspend(c) => Ok(self.in_flight_applier().suspend(at, &c)),
            LiteCommand::PutAttributes { version, attributes } => {
                self.catalog.put_attributes(&mut self.core, version, attributes)
            }
        };
        Ok(outcome.unwrap_or_else(Outcome::Rejected))
    }
}
