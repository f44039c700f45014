//! Binary encoding of the transaction commands.

use bytes::{BufMut, Bytes, BytesMut};

use super::{DecodeError, Encoding, Input, count_u16, put_message_header, text};
use crate::command::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, Orphan, ParkTransactions, Resolver, Verdict,
};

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
        let by = match input.flag("resolver")? {
            false => Resolver::Producer,
            true => Resolver::Administrator,
        };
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
pub(crate) fn encode_verdict(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Commit => 1,
        Verdict::Rollback => 2,
    }
}

/// Decodes the output of [`encode_verdict`].
pub(crate) fn decode_verdict(byte: u8) -> Option<Verdict> {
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
