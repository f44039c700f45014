//! Generates transactional bank transfers, and responses to checks of timed-out transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand::rngs::StdRng;

use super::{Generator, Keys};
use crate::history::{Call, Message, Outcome, Resolution};

const COMMIT_SHARE: f64 = 0.7;
/// The share of decided transactions whose end is not sent, so that the broker must check them.
const UNSENT_END_SHARE: f64 = 0.2;
const ACCOUNTS: u32 = 4;
/// One transaction in this many gets the opposite end from its producer after the first is
/// confirmed. Another gets the opposite end concurrently from a second client.
const CONFLICT_EVERY: u64 = 8;
/// One transaction in this many is still undecided at its first check.
const UNDECIDED_EVERY: u64 = 4;

/// The producers' local record of transaction decisions, which survives all faults.
#[derive(Debug, Default)]
pub struct Ledger {
    decided: BTreeMap<Message, Resolution>,
    /// Transactions that may need a check because no end was confirmed, and since when.
    unresolved: Vec<(Message, u64)>,
    /// Conflicting ends, which the next client sends concurrently with the producer's.
    conflicting_ends: Vec<Call>,
    /// Transactions with a confirmed end.
    ended: BTreeSet<Message>,
    reported_undecided: BTreeSet<Message>,
}

impl Ledger {
    /// The response to a transaction check. `Undecided` requires another check.
    pub fn answer(&mut self, tx: Message) -> Resolution {
        if tx.count() % UNDECIDED_EVERY == 2 && self.reported_undecided.insert(tx) {
            return Resolution::Undecided;
        }
        self.resolve(tx)
    }

    /// A transaction's decision. An undecided transaction is rolled back permanently.
    pub fn resolve(&mut self, tx: Message) -> Resolution {
        *self.decided.entry(tx).or_insert(Resolution::Rollback)
    }
}

fn opposite(resolution: Resolution) -> Resolution {
    match resolution {
        Resolution::Commit => Resolution::Rollback,
        Resolution::Rollback | Resolution::Undecided => Resolution::Commit,
    }
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock()
}

/// A producer of transactions.
#[derive(Debug)]
pub struct TransactionProducer {
    sender: u32,
    keys: Keys,
    next: u32,
    ledger: Arc<Mutex<Ledger>>,
    next_call: Option<Call>,
    /// The opposite of a confirmed end, which must be refused.
    opposite_end: Option<Call>,
    now: u64,
}

impl TransactionProducer {
    #[must_use]
    pub fn new(sender: u32, keys: Keys, ledger: &Arc<Mutex<Ledger>>) -> Self {
        Self {
            sender,
            keys,
            next: 0,
            ledger: Arc::clone(ledger),
            next_call: None,
            opposite_end: None,
            now: 0,
        }
    }
}

impl Generator for TransactionProducer {
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call> {
        self.now = now;
        let conflicting_end = || lock(&self.ledger).conflicting_ends.pop();
        if let Some(opposite_end) = self.opposite_end.take().or_else(conflicting_end) {
            return Some(opposite_end);
        }
        match self.next_call.take() {
            Some(Call::Decide { tx, .. }) => {
                let commits = random.random_bool(COMMIT_SHARE);
                let resolution = if commits { Resolution::Commit } else { Resolution::Rollback };
                // An earlier transaction check has already fixed the decision.
                let resolution = *lock(&self.ledger).decided.entry(tx).or_insert(resolution);
                return Some(Call::Decide { tx, resolution });
            }
            Some(end) => {
                if let (Call::End { tx, .. }, true) = (&end, random.random_bool(UNSENT_END_SHARE)) {
                    lock(&self.ledger).unresolved.push((*tx, now));
                    return None;
                }
                if let Call::End { tx, resolution } = &end
                    && tx.count() % CONFLICT_EVERY == 5
                {
                    let conflicting_end = Call::End { tx: *tx, resolution: opposite(*resolution) };
                    lock(&self.ledger).conflicting_ends.push(conflicting_end);
                }
                return Some(end);
            }
            None => {}
        }
        if draining {
            return None;
        }
        self.next += 1;
        let tx = Message::new(self.sender, self.next);
        let from = random.random_range(0..ACCOUNTS);
        let key = self.keys.nth(random.random_range(0..self.keys.count));
        let to = (from + 1) % ACCOUNTS;
        Some(Call::Prepare { tx, key, from, to, amount: random.random_range(1..100) })
    }

    fn told(&mut self, call: &Call, outcome: &Outcome) {
        if let (Call::End { tx, .. }, Outcome::Ok(_)) = (call, outcome) {
            lock(&self.ledger).ended.insert(*tx);
        }
        match (call, outcome) {
            (Call::Prepare { tx, .. }, Outcome::Ok(_)) => {
                let resolution = Resolution::Undecided;
                self.next_call = Some(Call::Decide { tx: *tx, resolution });
            }
            // The half message may exist, and no end will be sent for it.
            (Call::Prepare { tx, .. }, Outcome::Unknown(_)) => {
                lock(&self.ledger).unresolved.push((*tx, self.now));
            }
            (Call::Decide { tx, resolution }, Outcome::Ok(_)) => {
                self.next_call = Some(Call::End { tx: *tx, resolution: *resolution });
            }
            (Call::End { tx, resolution }, _)
                if lock(&self.ledger).decided.get(tx) != Some(resolution) => {}
            (Call::End { tx, resolution }, Outcome::Ok(_)) if tx.count() % CONFLICT_EVERY == 3 => {
                let resolution = opposite(*resolution);
                self.opposite_end = Some(Call::End { tx: *tx, resolution });
            }
            (Call::End { tx, .. }, Outcome::Unknown(_) | Outcome::Failed(_)) => {
                lock(&self.ledger).unresolved.push((*tx, self.now));
            }
            _ => {}
        }
    }
}

/// Generates the checks of a cluster whose transactions time out in `after` ns, and responds from
/// the ledger.
#[derive(Debug)]
pub struct TransactionChecks {
    pub ledger: Arc<Mutex<Ledger>>,
    pub after: u64,
}

impl Generator for TransactionChecks {
    fn call(&mut self, now: u64, _: bool, _: &mut StdRng) -> Option<Call> {
        let mut ledger = lock(&self.ledger);
        let due = ledger.unresolved.iter().position(|(_, at)| at + self.after < now)?;
        let (tx, _) = ledger.unresolved.remove(due);
        (!ledger.ended.contains(&tx)).then_some(Call::Check { tx })
    }

    fn resolution(&mut self, tx: Message) -> Resolution {
        lock(&self.ledger).resolve(tx)
    }
}
