//! Sends transaction checks to producers for unresolved transactions.
//!
//! A check is first written to a producer's stream and then recorded. If the leader fails in
//! between, the check is repeated, which is harmless. A check that reached no producer does not
//! count.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use proto::ErrorChain;
use proto::clock::millis;
use proto::v2::{RecoverOrphanedTransactionCommand, TelemetryCommand, telemetry_command};
use proto::{ClientId, Topic, TransactionId};
use tracing::{debug, info};

use super::TransactionOps;
use crate::machine::base::trace::{Event, Kind};
use crate::machine::{CheckTransactions, Command, Orphan, Outcome, ParkTransactions, Transaction};
use crate::replica::{Error, LOOKUP_TIMEOUT, unexpected};

/// Maximum concurrent checks. Each holds a message in memory.
const MAX_CONCURRENT: usize = 8;

/// The result of a round of transaction checks.
#[derive(Debug, Default)]
pub struct CheckResult {
    /// The topics for which a check reached no producer, with the reason.
    pub unheard: BTreeMap<Topic, CheckFailure>,
}

/// Why a transaction check reached no producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckFailure {
    /// No producer is known.
    Nobody,
    /// The known producers are unreachable: none accepted the check.
    Deaf,
}

impl TransactionOps {
    /// Sends checks for these transactions, and records those that were sent.
    pub(crate) async fn check_transactions(
        &self,
        orphans: Vec<Transaction>,
    ) -> Result<CheckResult, Error> {
        let producers = self.producers_of(&orphans);
        // An unreachable producer costs a timeout, so a sender's checks stop at the first failure.
        let unreachable = Mutex::new(BTreeSet::new());
        let check_transactions = |orphan: Transaction| async {
            let sender = (orphan.topic.clone(), orphan.client.clone());
            if unreachable.lock().contains(&sender) {
                return (orphan, Err(CheckFailure::Deaf));
            }
            let event = self.trace_event(Kind::TransactionChecked, &orphan);
            let outcome = match proto::remoting::producer_group(&orphan.client) {
                Some(group) => {
                    let is_sent = self.clients.check_classic(&orphan, group).await;
                    let recipient = orphan.client.clone();
                    is_sent.map(|is_sent| is_sent.then_some(recipient).ok_or(CheckFailure::Deaf))
                }
                None => {
                    self.check_one(&orphan, &candidates(&orphan, &producers[&orphan.topic])).await
                }
            };
            let outcome = match outcome {
                Ok(outcome) => outcome,
                // The sender's other transactions are still checked.
                Err(error) => {
                    tracing::error!(error = %ErrorChain(&error), transaction = orphan.number, "half message cannot be read");
                    return (orphan, Err(CheckFailure::Deaf));
                }
            };
            if outcome == Err(CheckFailure::Deaf) {
                unreachable.lock().insert(sender);
            }
            if let (Some(event), Ok(recipient)) = (event, &outcome) {
                let client = Some(recipient.clone());
                let attempt = orphan.checks.saturating_add(1);
                self.view.traces().add(Event { client, attempt, ..event });
            }
            (orphan, outcome.map(drop))
        };
        let checks = stream::iter(orphans).map(check_transactions);
        let outcomes: Vec<_> = checks.buffer_unordered(MAX_CONCURRENT).collect().await;
        let mut asked = CheckResult::default();
        let mut checked = Vec::new();
        for (orphan, outcome) in outcomes {
            match outcome {
                Ok(()) => checked.push(seen(&orphan)),
                Err(why) => {
                    asked.unheard.insert(orphan.topic, why);
                }
            }
        }
        if !checked.is_empty() {
            self.record_checks(checked).await?;
        }
        Ok(asked)
    }

    /// The producers that declared the topic; without any, those that sent its half messages.
    pub(crate) fn producers(&self, topic: &Topic) -> Vec<ClientId> {
        let mut producers = self.clients.registry().producers(topic);
        if producers.is_empty() {
            producers = self.view.read(|state| state.transaction_senders(topic));
            producers.retain(|sender| self.clients.registry().is_producer(sender));
        }
        producers
    }

    fn producers_of(&self, orphans: &[Transaction]) -> BTreeMap<Topic, Vec<ClientId>> {
        let mut producers = BTreeMap::new();
        for Transaction { topic, client, .. } in orphans {
            let known = producers.entry(topic.clone()).or_insert_with(|| self.producers(topic));
            if !known.contains(client) && self.clients.registry().is_producer(client) {
                known.push(client.clone());
            }
        }
        producers
    }

    /// Returns the client that took the check. The outer error is that of reading the half message.
    async fn check_one(
        &self,
        orphan: &Transaction,
        candidates: &[ClientId],
    ) -> Result<Result<ClientId, CheckFailure>, Error> {
        if candidates.is_empty() {
            return Ok(Err(CheckFailure::Nobody));
        }
        let check_command = self.check_command(orphan)?;
        for client in candidates {
            if self.clients.client_channels.deliver(client, &check_command).await {
                debug!(transaction = orphan.number, %client, checks = orphan.checks, "checked");
                return Ok(Ok(client.clone()));
            }
        }
        Ok(Err(CheckFailure::Deaf))
    }

    /// Builds the check command. The message has the form that a consumer would get, because
    /// clients decode both with the same code.
    fn check_command(&self, orphan: &Transaction) -> Result<TelemetryCommand, Error> {
        let transaction =
            TransactionId { broker: self.replica.name().clone(), number: orphan.number };
        let transaction_id = transaction.to_string();
        let message = self.messages.half(orphan, &transaction_id)?;
        let check_command =
            RecoverOrphanedTransactionCommand { message: Some(message), transaction_id };
        let command = telemetry_command::Command::RecoverOrphanedTransactionCommand(check_command);
        Ok(TelemetryCommand { status: Some(gateway_core::status::ok()), command: Some(command) })
    }

    async fn record_checks(&self, orphans: Vec<Orphan>) -> Result<(), Error> {
        let sent = orphans.len();
        let next_ms = millis(self.replica.tunables().transactions.check_interval);
        let record = Command::CheckTransactions(CheckTransactions { next_ms, orphans });
        self.replica.metrics.transactions_checked(sent);
        match self.replica.propose(&record, Instant::now() + LOOKUP_TIMEOUT).await? {
            Outcome::TransactionsChecked { .. } => Ok(()),
            other => unexpected(&other),
        }
    }

    /// Parks these transactions, which ends their checks.
    pub(crate) async fn park(&self, orphans: &[Transaction]) -> Result<(), Error> {
        let park = ParkTransactions { orphans: orphans.iter().map(seen).collect() };
        let park = Command::ParkTransactions(park);
        match self.replica.propose(&park, Instant::now() + LOOKUP_TIMEOUT).await? {
            Outcome::TransactionsParked { count } => {
                info!(
                    count,
                    "transactions parked after their last check; an administrator must resolve \
                     them"
                );
                self.trace_parked(orphans);
                Ok(())
            }
            other => unexpected(&other),
        }
    }
}

fn seen(orphan: &Transaction) -> Orphan {
    Orphan { transaction: orphan.number, checks: orphan.checks }
}

/// The sender first, if it is connected, then the other producers, rotated for each check because
/// not all have a transaction checker.
fn candidates(orphan: &Transaction, producers: &[ClientId]) -> Vec<ClientId> {
    let (sender, mut others): (Vec<ClientId>, Vec<ClientId>) =
        producers.iter().cloned().partition(|client| *client == orphan.client);
    if !others.is_empty() {
        let turn = orphan.checks as usize % others.len();
        others.rotate_left(turn);
    }
    sender.into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, Timestamp};

    use super::*;

    #[test]
    fn the_sender_is_asked_first_and_the_others_in_turn() {
        let orphan = |checks| Transaction {
            number: 1,
            topic: "t".parse().expect("a topic"),
            queue: QueueId(0),
            client: "b".parse().expect("a client id"),
            position: raft::LogOffset(0),
            len: 0,
            born: Timestamp(0),
            next_check: Timestamp(0),
            checks,
            parked: false,
        };
        let clients = |ids: &str| -> Vec<ClientId> {
            ids.chars().map(|id| id.to_string().parse().expect("a client id")).collect()
        };
        let asked = |checks, known: &str| candidates(&orphan(checks), &clients(known));
        assert_eq!(asked(0, "abc"), clients("bac"));
        assert_eq!(asked(1, "abc"), clients("bca"));
        assert_eq!(asked(1, "acd"), clients("cda"));
        assert_eq!(asked(1, ""), []);
    }
}
