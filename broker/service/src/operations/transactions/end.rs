//! Commits, rolls back and lists unresolved transactions.

use std::{str::FromStr, time::Instant};

use proto::{Topic, TransactionId, v2};
use raft::Batching;

use super::TransactionOps;
use crate::machine::base::trace::{Event, Kind};
use crate::machine::{Command, EndTransaction, Outcome, Rejection, Resolver, Transaction, Verdict};
use crate::replica::{Error, unexpected};

/// Maximum transactions per admin response.
const MAX_LISTED: usize = 1000;

/// A transaction as an administrator sees it.
#[derive(Debug)]
pub struct ListedTransaction {
    pub id: TransactionId,
    pub transaction: Transaction,
    /// The half message, if it can still be read from the log.
    pub message: Option<v2::Message>,
}

impl TransactionOps {
    /// Ends a transaction for its producer. `None` means that the outcome is not known yet, and
    /// changes nothing. Repeating a verdict is harmless; contradicting an earlier one is rejected.
    pub(crate) async fn end_transaction(
        &self,
        topic: &Topic,
        id: &str,
        verdict: Option<Verdict>,
        batching: Batching,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        let number = self.own_transaction(id)?;
        let Some(verdict) = verdict else { return Ok(()) };
        let is_own = || self.view.transaction_topic(number).as_ref() == Some(topic);
        if !is_own() {
            // A new leader may not have applied the half message yet.
            self.replica.catch_up(deadline).await?;
            // Ids can be guessed, so that of another topic fails like an unknown one.
            if !is_own() {
                return Err(Rejection::TransactionNotFound.into());
            }
        }
        self.end(number, verdict, Resolver::Producer, batching, deadline).await
    }

    /// Resolves a transaction, parked or not, for an administrator.
    pub(crate) async fn resolve_transaction(
        &self,
        id: &str,
        verdict: Verdict,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.replica.leading()?;
        let number = self.own_transaction(id)?;
        self.end(number, verdict, Resolver::Administrator, Batching::Immediate, deadline).await?;
        tracing::info!(id, ?verdict, "transaction resolved by an administrator");
        Ok(())
    }

    async fn end(
        &self,
        transaction: u64,
        verdict: Verdict,
        by: Resolver,
        batching: Batching,
        deadline: Instant,
    ) -> Result<(), Error> {
        let pending = self.view.transaction(transaction);
        let end = Command::EndTransaction(EndTransaction { transaction, verdict, by });
        let event = pending.as_ref().and_then(|half| self.end_event(half, verdict, by));
        let outcome = self.replica.propose_as(&end, batching, deadline).await?;

        // Only the trace and the metrics are left. This node may not have applied the half message before.
        let Some(half) = pending else { return Ok(()) };
        let metrics = &self.replica.metrics;
        match outcome {
            Outcome::TransactionEnded { repeated: true } => return Ok(()),
            Outcome::TransactionEnded { repeated: false } => {}
            Outcome::CommittedRepeat { is_conflict } => {
                metrics.placement.repeated(&half.topic, is_conflict);
            }
            other => unexpected(&other),
        }
        metrics.transaction_ended(&half.topic, verdict, (half.born, self.view.now()));

        if let Some(mut event) = event {
            if matches!(outcome, Outcome::CommittedRepeat { .. }) {
                event.detail = "it repeats an earlier message, and was dropped";
            }
            self.view.traces().add(event);
        }
        Ok(())
    }

    fn end_event(&self, half: &Transaction, verdict: Verdict, by: Resolver) -> Option<Event> {
        let kind = match verdict {
            Verdict::Commit => Kind::TransactionCommitted,
            Verdict::Rollback => Kind::TransactionRolledBack,
        };
        let detail = if by == Resolver::Administrator { "by an administrator" } else { "" };

        Some(Event { detail, ..self.trace_event(kind, half)? })
    }

    /// Up to `MAX_LISTED` unresolved transactions with a number above `after`, in order.
    pub(crate) async fn list_transactions(
        &self,
        topic: Option<&Topic>,
        parked_only: bool,
        after: u64,
        deadline: Instant,
    ) -> Result<Vec<ListedTransaction>, Error> {
        self.replica.catch_up(deadline).await?;
        let found = self.view.transactions(topic, parked_only, after, MAX_LISTED);
        let broker = self.replica.name();
        let listed = |transaction: Transaction| ListedTransaction {
            id: TransactionId { broker: broker.clone(), number: transaction.number },
            message: self.view.decode_message(transaction.position, transaction.len).ok(),
            transaction,
        };
        Ok(found.into_iter().map(listed).collect())
    }

    fn own_transaction(&self, id: &str) -> Result<u64, Error> {
        let id = TransactionId::from_str(id)?;
        if id.broker != self.replica.settings.name {
            return Err(Error::ForeignTransaction("broker"));
        }
        Ok(id.number)
    }
}
