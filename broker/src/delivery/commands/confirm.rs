//! The command that records which responses a push consumer has received.

use std::collections::BTreeSet;

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, Topic};

use crate::engine::commands::codec::{DecodeError, Encoding, Input, count_u16, text};

/// Extends a client's auto-renewed deliveries that were never renewed, by delivery id. Returns
/// `Outcome::Renewed`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConfirmDeliveries {
    pub(crate) group: ConsumerGroup,
    pub(crate) topic: Topic,
    pub(crate) client: ClientId,
    /// The client has these responses. Every leader renews them from now on.
    pub(crate) received: BTreeSet<u64>,
    /// The client has at least a part of these. They start over, and stay unconfirmed.
    pub(crate) in_use: BTreeSet<u64>,
}

impl ConfirmDeliveries {
    /// Maximum ids in each set.
    pub(crate) const MAX_IDS: usize = 4096;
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
