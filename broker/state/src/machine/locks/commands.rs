//! The commands that lock and unlock queues, and their encoding.

use bytes::{BufMut, BytesMut};
use proto::{ClientId, ConsumerGroup, Queue};

use crate::machine::base::codec::{count_u16, text};
use crate::machine::base::{DecodeError, Encoding, Input};

/// Queues that a client locks or unlocks for its consumer group. Both commands return
/// `Outcome::Done`; read the state to learn which locks the client holds.
///
/// A lock is granted if it is free, expired or already held by the client, and lasts for
/// `limits::QUEUE_LOCK` of log time. Only its holder can unlock it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueLocks {
    pub group: ConsumerGroup,
    pub client: ClientId,
    /// At most [`QueueLocks::MAX_QUEUES`]. The queues need not exist.
    pub queues: Vec<Queue>,
}

impl QueueLocks {
    /// Maximum number of queues in one command.
    pub const MAX_QUEUES: usize = 8192;
}

impl Encoding for QueueLocks {
    fn encode(&self, out: &mut BytesMut) {
        text(out, self.group.as_str());
        text(out, self.client.as_str());
        out.put_u16(count_u16(self.queues.len()));
        for queue in &self.queues {
            text(out, queue.topic.as_str());
            out.put_u32(queue.id.0);
        }
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self {
            group: input.name("consumer group")?,
            client: input.name("client id")?,
            queues: input.list(7, |i| Ok(Queue { topic: i.name("topic")?, id: i.queue()? }))?,
        })
    }

    fn work(&self) -> usize {
        self.queues.len()
    }
}
