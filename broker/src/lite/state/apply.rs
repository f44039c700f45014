//! Applies a `LiteCommand`.

use crate::{
    engine::{ApplyContext, Outcome, Rejection, State, store},
    lite::commands::{LiteCommand, LiteRejection},
};

/// The block of every message of a lite topic.
pub(crate) const BLOCK: u64 = 0;

impl From<LiteRejection> for Rejection {
    fn from(rejection: LiteRejection) -> Self {
        Self::Lite(rejection)
    }
}

impl State {
    pub(crate) fn apply_lite(
        &mut self,
        at: ApplyContext,
        command: LiteCommand,
    ) -> Result<Outcome, store::Error> {
        let outcome = match command {
            LiteCommand::Append { lite_topic, append } => {
                return self.append_lite(at, lite_topic, append);
            }
            LiteCommand::Sync(c) => return self.sync_lite(at, &c),
            LiteCommand::Expire { topic, queues, idle_before } => {
                return self.expire_lite(&topic, &queues, idle_before);
            }
            LiteCommand::Suspend(c) => Ok(self.suspend(at, &c)),
            LiteCommand::PutAttributes { version, attributes } => {
                self.put_attributes(version, attributes)
            }
        };
        Ok(outcome.unwrap_or_else(Outcome::Rejected))
    }
}
