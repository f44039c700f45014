//! Proposes retries and dead letters, with a copy of the message if it is offloaded.

use std::time::Instant;

use raft::Batching;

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
        let is_send_back = matches!(failure, FailureCommand::SendBack(_));
        let batching = if is_send_back { Batching::Small } else { Batching::Immediate };

        loop {
            let command =
                self.view.fetching(deadline, || self.command_for(failure.clone())).await?;
            match self.replica.propose_as(&command, batching, deadline).await {
                // It was offloaded meanwhile.
                Err(Error::Rejected(Rejection::NeedsMessage))
                    if !matches!(command, Command::WithMessage(_)) => {}
                result => return result,
            }
        }
    }

    fn command_for(&self, command: FailureCommand) -> Result<Command, Error> {
        let (topic, queue, offset) = match &command {
            FailureCommand::DeadLetter(command) => {
                (&command.topic, command.handle.queue, command.handle.offset)
            }
            FailureCommand::Expired(command) => {
                (&command.topic, command.handles[0].queue, command.handles[0].offset)
            }
            FailureCommand::SendBack(command) => (&command.topic, command.queue, command.offset),
            FailureCommand::Resend(command) => (&command.topic, command.queue, command.offset),
        };
        let Some(entry) = self.view.read(|state| state.offloaded(topic, queue, offset)) else {
            return Ok(match command {
                FailureCommand::DeadLetter(command) => Command::DeadLetter(command),
                FailureCommand::Expired(command) => Command::DeadLetterExpired(command),
                FailureCommand::SendBack(command) => Command::SendBack(command),
                FailureCommand::Resend(command) => Command::ResendMessage(command),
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
