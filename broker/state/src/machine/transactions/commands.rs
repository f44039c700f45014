//! Commands that store, resolve, check and park half messages.

use bytes::{BufMut, Bytes, BytesMut};
use proto::{ClientId, QueueId, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};
use crate::machine::queues::NewMessage;
use crate::machine::queues::commands::put_message_header;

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

const ORPHAN: usize = 12;

impl Encoding for AppendHalf {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        text(out, self.client.as_str());
        out.put_u64(self.first_check_ms);
        put_message_header(out, &self.message);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let queue = input.queue()?;
        let client = input.name("client id")?;
        let first_check_ms = input.u64()?;
        let len = input.u32()? as usize;
        let mut message = input.message_header()?;
        message.bytes = input.take(len)?;
        Ok(Self { topic, queue, client, first_check_ms, message })
    }

    fn messages(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        std::iter::once(&self.message.bytes)
    }
}

impl Encoding for EndTransaction {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.transaction);
        out.put_u8(encode_verdict(self.verdict));
        out.put_u8(match self.by {
            Resolver::Producer => 0,
            Resolver::Administrator => 1,
        });
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let transaction = input.u64()?;
        let value = input.u8()?;
        let verdict =
            decode_verdict(value).ok_or(DecodeError::UnknownValue { field: "verdict", value })?;
        let by = if input.flag("resolver")? { Resolver::Administrator } else { Resolver::Producer };
        Ok(Self { transaction, verdict, by })
    }
}

impl Encoding for CheckTransactions {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.next_ms);
        orphans(out, &self.orphans);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { next_ms: input.u64()?, orphans: input.orphans()? })
    }

    fn work(&self) -> usize {
        self.orphans.len()
    }
}

impl Encoding for ParkTransactions {
    fn encode(&self, out: &mut BytesMut) {
        orphans(out, &self.orphans);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { orphans: input.orphans()? })
    }

    fn work(&self) -> usize {
        self.orphans.len()
    }
}

fn orphans(out: &mut BytesMut, orphans: &[Orphan]) {
    out.put_u16(count_u16(orphans.len()));
    for orphan in orphans {
        out.put_u64(orphan.transaction);
        out.put_u32(orphan.checks);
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

impl Input {
    fn orphans(&mut self) -> Result<Vec<Orphan>, DecodeError> {
        self.list(ORPHAN, |i| Ok(Orphan { transaction: i.u64()?, checks: i.u32()? }))
    }
}

/// Deletes parked transactions and their half messages; other transactions are ignored. Returns
/// `Outcome::TransactionsExpired`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpireTransactions {
    /// At most [`CheckTransactions::MAX_ORPHANS`].
    pub transactions: Vec<u64>,
}

impl Encoding for ExpireTransactions {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.transactions.len()));
        self.transactions.iter().for_each(|transaction| out.put_u64(*transaction));
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self { transactions: input.list(8, Input::u64)? })
    }

    fn work(&self) -> usize {
        self.transactions.len()
    }
}
