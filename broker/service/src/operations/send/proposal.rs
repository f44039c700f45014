//! Proposes the command of a send, and turns its outcome into receipts and metrics.

use std::time::Instant;

use commitlog::Bug;
use proto::v2::MessageType;
use raft::Batching;

use super::SendOps;
use super::command::{Draft, stored_elsewhere};
use super::submission::{Incoming, Kind, Receipt, Repeat, Source};
use crate::machine::{Append, Command, PlacedSend, Rejection, Sends, StoredOnce};
use crate::replica::Error;

impl SendOps {
    /// Returns one result for each message. The first poll fixes the command's place in the log.
    pub(super) async fn propose(
        &self,
        mut draft: Draft<'_>,
        deadline: Instant,
    ) -> Vec<Result<Receipt, Error>> {
        let mut stored = match self.submit(&mut draft, deadline).await {
            Ok(stored) => stored.into_iter(),
            Err(error) => {
                let error = self.explain(&draft, error);
                return draft.messages.iter().map(|_| Err(error.clone())).collect();
            }
        };

        let receipt = |incoming| self.receipt(&draft, incoming, &mut stored);
        let receipts: Vec<_> = draft.messages.iter().map(receipt).collect();
        assert_eq!(stored.len(), 0, "one result for each proposed message");

        self.count(&draft, &receipts);
        receipts
    }

    async fn submit(
        &self,
        draft: &mut Draft<'_>,
        deadline: Instant,
    ) -> Result<Vec<StoredOnce>, Error> {
        let Some(mut command) = draft.take_command() else { return Ok(Vec::new()) };
        if Bug::B27.is_injected()
            && draft.source != Source::Plain
            && let Some(first) = split_off_first(&mut command)
        {
            return Box::pin(self.submit_apart([first, command], deadline)).await;
        }

        let batching = if draft.source == Source::Import {
            Batching::Immediate
        } else {
            Batching::Sends(draft.requests())
        };
        let parts = command.encode();
        drop(command);

        Ok(self.replica.submit_as(parts, batching, deadline).await?.into_stored()?)
    }

    /// B27: stores a batch with two commands.
    async fn submit_apart(
        &self,
        commands: [Command; 2],
        deadline: Instant,
    ) -> Result<Vec<StoredOnce>, Error> {
        let mut stored = Vec::new();
        for command in commands {
            stored.extend(self.replica.propose(&command, deadline).await?.into_stored()?);
        }
        Ok(stored)
    }

    /// Adds the names that a rejection lacks.
    fn explain(&self, draft: &Draft<'_>, error: Error) -> Error {
        match error {
            Error::Rejected(Rejection::KeyConflict { position }) => {
                let incoming = draft.proposed().nth(position);
                let dedup = incoming.and_then(|incoming| incoming.dedup.as_ref());
                self.conflict(draft.target, &dedup.expect("the command had this key").key)
            }
            Error::Rejected(
                limit
                @ (Rejection::TooManyTransactions { .. } | Rejection::TransactionShare { .. }),
            ) => Error::TransactionLimit { topic: draft.target.topic.clone(), limit },
            other => other,
        }
    }

    fn receipt(
        &self,
        draft: &Draft<'_>,
        incoming: &Incoming,
        stored: &mut impl Iterator<Item = StoredOnce>,
    ) -> Result<Receipt, Error> {
        let key = || &incoming.dedup.as_ref().expect("a repeat has a key").key;

        if let Some(earlier) = stored_elsewhere(incoming) {
            let repeat = Repeat {
                first_message_id: String::from_utf8_lossy(&earlier.record.message_id).into_owned(),
                is_conflict: earlier.record.conflicts_with(key(), draft.target.level),
                elsewhere: Some((earlier.broker.clone(), earlier.ticket)),
            };
            return Ok(Receipt { location: earlier.record.location, repeat: Some(repeat.into()) });
        }

        let StoredOnce { location, first_message_id, is_conflict } =
            stored.next().expect("one result for each proposed message");
        let Some(first_message_id) = first_message_id else {
            return Ok(Receipt { location, repeat: None });
        };

        let first_message_id = String::from_utf8_lossy(&first_message_id).into_owned();
        let repeat = Repeat { first_message_id, is_conflict, elsewhere: None };
        Ok(Receipt { location, repeat: Some(repeat.into()) })
    }

    fn count(&self, draft: &Draft<'_>, receipts: &[Result<Receipt, Error>]) {
        let message_type = match draft.kind() {
            Kind::Queued(message_type) => *message_type,
            Kind::Lite(_) => MessageType::Lite,
            Kind::Delayed => MessageType::Delay,
            Kind::Half { .. } => MessageType::Transaction,
            Kind::DeadLetter { .. } => return,
        };
        let metrics = &self.replica.metrics;
        let topic = &draft.target.topic;

        let mut bodies = Vec::with_capacity(receipts.len());
        let mut bytes = 0;
        for (incoming, receipt) in draft.messages.iter().zip(receipts) {
            let Ok(receipt) = receipt else { continue };
            if let Some(repeat) = &receipt.repeat {
                metrics.placement.repeated(topic, repeat.is_conflict);
                continue;
            }

            bodies.push(incoming.body_bytes);
            bytes += incoming.message.bytes.len();
            if message_type == MessageType::Delay {
                metrics.delayed(topic, incoming.due.since(self.view.clock().wall()));
            }
        }

        if !bodies.is_empty() {
            let requests = draft.requests().min(bodies.len());
            metrics.sent_in(requests, topic, message_type, bytes, bodies.into_iter());
        }
    }
}

/// B27: moves the first message of a batch into a command of its own.
fn split_off_first(command: &mut Command) -> Option<Command> {
    let batch = match command {
        Command::Append(batch) => batch,
        Command::PlacedSend(placed) => match &mut **placed {
            PlacedSend { keys, send: Sends::Append(batch), .. } if keys.is_empty() => batch,
            _ => return None,
        },
        _ => return None,
    };
    if batch.messages.len() < 2 {
        return None;
    }

    let messages = vec![batch.messages.remove(0)];
    Some(Command::Append(Append { topic: batch.topic.clone(), queue: batch.queue, messages }))
}
