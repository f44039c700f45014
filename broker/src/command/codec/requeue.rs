//! Binary encoding of [`Requeue`].

use bytes::{BufMut, BytesMut};
use proto::Timestamp;

use super::{DecodeError, Encoding, Input, count_u16, handle, text};
use crate::command::requeue::{Requeue, RequeuedDelivery};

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
                let (handle, since) = (input.handle()?, Timestamp(input.u64()?));
                Ok(RequeuedDelivery { handle, since, attempt: input.u32()? })
            })?,
        })
    }

    fn work(&self) -> usize {
        self.deliveries.len()
    }
}
