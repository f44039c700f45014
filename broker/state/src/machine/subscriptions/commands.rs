//! The commands that end or extend deliveries.

use std::collections::BTreeSet;

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Identifies one delivery of one message within a consumer group and a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Handle {
    pub queue: QueueId,
    pub offset: QueueOffset,
    pub delivery: u64,
}

pub(crate) fn handle(out: &mut BytesMut, h: &Handle) {
    out.put_u32(h.queue.0);
    out.put_u64(h.offset.0);
    out.put_u64(h.delivery);
}

impl Input {
    pub(crate) fn handle(&mut self) -> Result<Handle, DecodeError> {
        Ok(Handle { queue: self.queue()?, offset: self.offset()?, delivery: self.u64()? })
    }
}

/// Acknowledges deliveries, marking the messages as consumed. Returns `Outcome::Acked`, with one
/// result per handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most [`Ack::MAX_HANDLES`].
    pub handles: Vec<Handle>,
}

impl Ack {
    /// Maximum number of handles in one command.
    pub const MAX_HANDLES: usize = u16::MAX as usize;
}

impl Encoding for Ack {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.handles.len()));
        for h in &self.handles {
            handle(out, h);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            handles: input.list(20, Input::handle)?,
        })
    }

    fn work(&self) -> usize {
        self.handles.len()
    }
}

/// Sets one delivery's deadline to `invisible_ms` after log time, and stops its automatic renewal.
/// Returns `Outcome::InvisibleChanged`.
///
/// The delivery keeps its id, so existing handles stay valid until the message is redelivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeInvisible {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub handle: Handle,
    pub invisible_ms: u64,
}

impl Encoding for ChangeInvisible {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        handle(out, &self.handle);
        out.put_u64(self.invisible_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            handle: input.handle()?,
            invisible_ms: input.u64()?,
        })
    }
}

/// Extends every auto-renewed delivery of one client in one queue to `invisible_ms` after log time,
/// but at most to [`proto::limits::AUTO_RENEW_TOTAL`] after it was delivered. Returns
/// `Outcome::Renewed`.
///
/// Deliveries made before `trusted_since` and never renewed are skipped: their response may have
/// been lost, in which case they would never be acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renew {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub queue: QueueId,
    pub client: ClientId,
    pub trusted_since: Timestamp,
    pub invisible_ms: u64,
}

impl Encoding for Renew {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u32(self.queue.0);
        text(out, self.client.as_str());
        out.put_u64(self.trusted_since.0);
        out.put_u64(self.invisible_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            queue: input.queue()?,
            client: input.name("client id")?,
            trusted_since: Timestamp(input.u64()?),
            invisible_ms: input.u64()?,
        })
    }
}

/// Releases every auto-renewed delivery of a departed client. Each becomes visible `after_ms` after
/// log time, or at its deadline if that is earlier. Returns `Outcome::Released`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    pub client: ClientId,
    pub group: ConsumerGroup,
    pub after_ms: u64,
}

impl Encoding for Release {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.client.as_str());
        text(out, self.group.as_str());
        out.put_u64(self.after_ms);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            client: input.name("client id")?,
            group: input.name("consumer group")?,
            after_ms: input.u64()?,
        })
    }
}

/// Requeues the messages of a response that did not reach its client, making them visible
/// immediately. Returns `Outcome::GivenBack`.
///
/// Messages redelivered in the meantime are unaffected, including those delivered by a retry of the
/// same receive call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requeue {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// At most [`Requeue::MAX_DELIVERIES`].
    pub deliveries: Vec<RequeuedDelivery>,
}

impl Requeue {
    /// Maximum number of deliveries in one command.
    pub const MAX_DELIVERIES: usize = u16::MAX as usize;
}

impl Encoding for Requeue {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        out.put_u16(count_u16(self.deliveries.len()));
        for returned in &self.deliveries {
            handle(out, &returned.handle);
            out.put_u64(returned.since.0);
            out.put_u32(returned.attempt);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            deliveries: input.list(32, |input| {
                let handle = input.handle()?;
                let since = Timestamp(input.u64()?);
                Ok(RequeuedDelivery { handle, since, attempt: input.u32()? })
            })?,
        })
    }

    fn work(&self) -> usize {
        self.deliveries.len()
    }
}

/// A delivery to requeue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RequeuedDelivery {
    pub handle: Handle,
    /// The delivery time, as granted. A retry of the receive call gets the same delivery with a
    /// different time.
    pub since: Timestamp,
    /// The attempt count to restore. Lower than the current count if the client cannot have seen
    /// the message.
    pub attempt: u32,
}

/// Extends a client's auto-renewed deliveries that were never renewed, by delivery id. Returns
/// `Outcome::Renewed`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfirmDeliveries {
    pub group: ConsumerGroup,
    pub topic: Topic,
    pub client: ClientId,
    /// The client has these responses. Every leader renews them from now on.
    pub received: BTreeSet<u64>,
    /// The client has at least a part of these. They start over, and stay unconfirmed.
    pub in_use: BTreeSet<u64>,
}

impl ConfirmDeliveries {
    /// Maximum ids in each set.
    pub const MAX_IDS: usize = 4096;
}

impl Encoding for ConfirmDeliveries {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.topic.as_str());
        text(out, self.client.as_str());
        for ids in [&self.received, &self.in_use] {
            out.put_u16(count_u16(ids.len()));
            for id in ids {
                out.put_u64(*id);
            }
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            topic: input.name("topic")?,
            client: input.name("client")?,
            received: input.list(8, Input::u64)?.into_iter().collect(),
            in_use: input.list(8, Input::u64)?.into_iter().collect(),
        })
    }
}
