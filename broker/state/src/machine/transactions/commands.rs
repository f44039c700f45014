//! Commands that store, resolve, check and park half messages.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{ClientId, QueueId, Topic};

use crate::machine::base::{DecodeError, Encoding, Input, layout};
use crate::machine::queues::NewMessage;
use crate::machine::queues::commands::last_message;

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

layout! {
    struct AppendHalf { topic, queue, client, first_check_ms, message with last_message }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::once(&self.message.bytes)
    }
}

/// The resolution of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The message enters its queue.
    Commit,
    /// The message is never delivered.
    Rollback,
}

impl Encoding for Verdict {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(encode_verdict(*self));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let value = input.u8()?;
        decode_verdict(value).ok_or(DecodeError::UnknownValue { field: "verdict", value })
    }
}

/// The party that resolves a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolver {
    /// A producer, on its own or in response to a transaction check.
    Producer,
    /// The only party that can resolve a parked transaction.
    Administrator,
}

layout! {
    enum Resolver as "resolver" {
        0 => Producer,
        1 => Administrator,
    }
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

layout!(struct EndTransaction { transaction, verdict, by });

/// A pending transaction as the leader saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Orphan {
    pub transaction: u64,
    /// Number of checks so far. A mismatch means that another command has recorded a check in the
    /// meantime.
    pub checks: u32,
}

layout!(struct Orphan { transaction, checks });

/// Records that these transactions were checked with their producers, and schedules the next check
/// no earlier than `next_ms` after log time. Returns `Outcome::TransactionsChecked`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckTransactions {
    pub next_ms: u64,
    /// At most [`CheckTransactions::MAX_ORPHANS`].
    pub orphans: Vec<Orphan>,
}

layout! {
    struct CheckTransactions { next_ms, orphans }

    fn work(&self) -> usize {
        self.orphans.len()
    }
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

layout! {
    struct ParkTransactions { orphans }

    fn work(&self) -> usize {
        self.orphans.len()
    }
}

/// Encodes a verdict. Commands and the key-value store share this encoding.
pub(super) fn encode_verdict(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Commit => 1,
        Verdict::Rollback => 2,
    }
}

/// Decodes the output of [`encode_verdict`].
pub(super) fn decode_verdict(byte: u8) -> Option<Verdict> {
    match byte {
        1 => Some(Verdict::Commit),
        2 => Some(Verdict::Rollback),
        _ => None,
    }
}

/// Deletes parked transactions and their half messages; other transactions are ignored. Returns
/// `Outcome::TransactionsExpired`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireTransactions {
    /// At most [`CheckTransactions::MAX_ORPHANS`].
    pub transactions: Vec<u64>,
}

layout! {
    struct ExpireTransactions { transactions }

    fn work(&self) -> usize {
        self.transactions.len()
    }
}
