//! Proposes retries and dead letters, with a copy of the message if it is offloaded.

use std::time::Instant;

use super::DeadLetterOps;
use crate::machine::dead_letters::{FailureCommand, WithMessage};
use crate::machine::{Command, Outcome, Rejection};
use crate::replica::Error;

impl DeadLetterOps {
    /// An `Expired` command must have one handle.
    pub(crate) async fn propose_failure(
        &self,
        failure: FailureCommand,
        deadline: Instant,
    ) -> Result<Outcome, Error> {
        loop {
            let command =
                self.view.fetching(deadline, || self.command_for(failure.clone())).await?;
            match self.replica.propose(&command, deadline).await {
                // It was offloaded meanwhile.
                Err(Error::Rejected(Rejection::NeedsMessage))
                    if !matches!(command, Command::WithMessage(_)) => {}
                result => return result,
            }
        }
    }

    fn command_for(&self, command: FailureCommand) -> Result<Command, Error> {
        let (topic, queue, offset) = match &command {
            FailureCommand::DeadLetter(it) => (&it.topic, it.handle.queue, it.handle.offset),
            FailureCommand::Expired(it) => (&it.topic, it.handles[0].queue, it.handles[0].offset),
            FailureCommand::SendBack(it) => (&it.topic, it.queue, it.offset),
            FailureCommand::Resend(it) => (&it.topic, it.queue, it.offset),
        };
        let Some(entry) = self.view.read(|state| state.offloaded(topic, queue, offset)) else {
            return Ok(match command {
                FailureCommand::DeadLetter(it) => Command::DeadLetter(it),
                FailureCommand::Expired(it) => Command::DeadLetterExpired(it),
                FailureCommand::SendBack(it) => Command::SendBack(it),
                FailureCommand::Resend(it) => Command::ResendMessage(it),
            });
        };
        let block = self.view.require_tier()?.cached(entry).ok_or(Error::NotCached(entry))?;
        let (found, bytes) = block.from(offset)[0].clone();
        Ok(Command::WithMessage(Box::new(WithMessage {
            command,
            entry,
            tag_hash: found.tag_hash,
            bytes,
        })))
    }
}
