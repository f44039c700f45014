//! Commands that store, resolve, check and park half messages.

use proto::{ClientId, QueueId, Topic};

use super::NewMessage;

/// Stores a half message, which is invisible to consumers until its transaction is committed.
/// Returns `Outcome::HalfAppended` with the transaction's number.
///
/// As with `Append`, the message is stored in the log entry that contains the command; the
/// commit will point there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendHalf {
    pub topic: Topic,
    /// The queue that it enters when it is committed.
    pub queue: QueueId,
    /// The producer, which is the first choice for transaction checks.
    pub client: ClientId,
    /// The delay from log time to the first transaction check.
    pub first_check_ms: u64,
    pub message: NewMessage,
}

/// The resolution of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The message enters its queue.
    Commit,
    /// The message is never delivered.
    Rollback,
}

/// The party that resolves a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolver {
    /// A producer, on its own or in response to a transaction check.
    Producer,
    /// The only party that can resolve a parked transaction.
    Administrator,
}

/// Resolves a transaction. Returns `Outcome::TransactionEnded`.
///
/// The first verdict wins. Repeating it succeeds and changes nothing; a conflicting verdict is
/// rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTransaction {
    pub transaction: u64,
    pub verdict: Verdict,
    pub by: Resolver,
}

/// A pending transaction as the leader saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Orphan {
    pub transaction: u64,
    /// Number of checks so far. A mismatch means that another command has recorded a check in the
    /// meantime.
    pub checks: u32,
}

/// Records that these transactions were checked with their producers, and schedules the next check
/// no earlier than `next_ms` after log time. Returns `Outcome::TransactionsChecked`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckTransactions {
    pub next_ms: u64,
    /// At most [`CheckTransactions::MAX_ORPHANS`].
    pub orphans: Vec<Orphan>,
}

impl CheckTransactions {
    /// Maximum number of transactions in one command.
    pub const MAX_ORPHANS: usize = u16::MAX as usize;
}

/// Parks transactions: they are no longer checked, and only an administrator can resolve them.
/// Returns `Outcome::TransactionsParked`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParkTransactions {
    /// At most [`CheckTransactions::MAX_ORPHANS`].
    pub orphans: Vec<Orphan>,
}
