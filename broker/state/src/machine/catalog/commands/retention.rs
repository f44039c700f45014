//! The command that sets the retention of a topic.

use bytes::{BufMut as _, BytesMut};
use proto::Topic;

use crate::machine::base::codec::text;
use crate::machine::base::{DecodeError, Encoding, Input};

/// Sets a topic's retention time and size, in addition to the limits of the whole log. Returns
/// `Outcome::Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutRetention {
    pub topic: Topic,
    pub retention: Retention,
}

impl Encoding for PutRetention {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.topic.as_str());
        out.put_u64(self.retention.ms);
        out.put_u64(self.retention.bytes);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let topic = input.name("topic")?;
        let retention = Retention { ms: input.u64()?, bytes: input.u64()? };
        Ok(Self { topic, retention })
    }
}

/// The retention limits of a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Retention {
    /// Maximum age in milliseconds, counted from when the message entered its queue. 0 uses the
    /// broker's settings; [`Retention::FOREVER`] is unlimited.
    pub ms: u64,
    /// Maximum message bytes across the topic's queues in this broker group; 0 means unlimited.
    pub bytes: u64,
}

impl Retention {
    /// Messages are retained regardless of age.
    pub const FOREVER: u64 = u64::MAX;
}
