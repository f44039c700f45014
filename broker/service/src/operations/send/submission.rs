//! A send after its protocol has decoded it, and the receipts for it.

use bytes::Bytes;
use proto::clock::{duration, millis};
use proto::lite::LiteTopic;
use proto::v2::{self, MessageType};
use proto::{
    BrokerName, ClientId, ConsumerGroup, InvalidMessage, QueueId, Timestamp, message, tag_hash,
};

use super::SendOps;
use super::target::Target;
use crate::machine::{Location, NewMessage, SendKey};
use crate::operations::handover::EarlierKey;
use crate::operations::messages::key_index;
use crate::operations::quotas::Load;
use crate::replica::Error;

/// The validated messages of one request. They are admitted or refused together, and consecutive
/// ones of the same queue and kind are stored atomically.
pub(super) struct Submission<'a> {
    pub(super) target: &'a Target,
    pub(super) source: Source,
    /// The quotas of this client and its user are charged, beside the topic's.
    pub(super) client: Option<ClientId>,
    pub(super) messages: Vec<Incoming>,
}

impl Submission<'_> {
    pub(super) fn load(&self) -> Load {
        Load::of(self.messages.iter().map(|incoming| incoming.body_bytes))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// `is_ordered` means that a message group or a lite topic has chosen the queue.
    Grpc {
        is_ordered: bool,
    },
    Classic,
    /// A single classic message that asks nothing of the broker. Several may share a command.
    Plain,
    Import,
}

impl Source {
    pub(super) fn is_classic(self) -> bool {
        matches!(self, Self::Classic | Self::Plain)
    }
}

pub(super) struct Incoming {
    pub(super) queue: QueueId,
    pub(super) kind: Kind,
    /// The delivery time; 0 for a message without a delay.
    pub(super) due: Timestamp,
    pub(super) body_bytes: usize,
    pub(super) message: NewMessage,
    /// The sequence sets it, if the topic deduplicates.
    pub(super) dedup: Option<Box<Dedup>>,
}

/// Selects the command that stores a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// The type is only for metrics.
    Queued(MessageType),
    Lite(LiteTopic),
    Delayed,
    Half {
        sender: ClientId,
        first_check_ms: u64,
    },
    /// A classic consumer's copy of a message that has no attempt left.
    DeadLetter {
        group: ConsumerGroup,
        attempts: u32,
    },
}

pub(super) struct Dedup {
    pub(super) key: SendKey,
    /// The hash that chose the message's broker group; `None` if its producer did.
    pub(super) placed_by: Option<u64>,
    /// Another broker group may have the key, and has not been asked yet.
    pub(super) must_ask: bool,
    /// The message that it repeats, if another broker group has that.
    pub(super) earlier: Option<EarlierKey>,
    /// Another broker group has replaced the message that has the key here.
    pub(super) is_replaced_elsewhere: bool,
}

/// Says where a message is stored, or the message that it repeats.
pub(super) struct Receipt {
    pub(super) location: Location,
    pub(super) repeat: Option<Box<Repeat>>,
}

pub(super) struct Repeat {
    pub(super) first_message_id: String,
    pub(super) is_conflict: bool,
    /// If another broker group has the first message: that group, and the message's ticket there.
    pub(super) elsewhere: Option<(BrokerName, u64)>,
}

/// One receipt for each message of a submission.
pub(super) type Receipts = Result<Vec<Receipt>, Error>;

impl Incoming {
    /// `send_id` is the same for all attempts to send this message.
    pub(super) fn new(
        queue: QueueId,
        kind: Kind,
        decoded: &v2::Message,
        bytes: Bytes,
        send_id: Option<u128>,
    ) -> Self {
        let system = decoded.system_properties.as_deref();
        let tag = system.and_then(|system| system.tag.as_deref());
        let message = NewMessage {
            tag_hash: tag_hash(tag.unwrap_or_default()),
            key_hashes: key_index::hashes(system),
            dedupe: send_id,
            bytes,
        };

        let due = message::delivery_time(decoded).unwrap_or_default();
        Self { queue, kind, due, body_bytes: decoded.body.len(), message, dedup: None }
    }
}

impl Receipt {
    pub(super) fn elsewhere(&self) -> Option<&(BrokerName, u64)> {
        self.repeat.as_ref()?.elsewhere.as_ref()
    }
}

impl SendOps {
    /// The one kind of validated messages that are stored together. Transaction checks go to `sender`.
    pub(super) fn kind_of(
        &self,
        messages: &[v2::Message],
        sender: Option<&ClientId>,
    ) -> Result<Kind, Error> {
        let first = &messages[0];
        let first_type = message::message_type(first);
        if first_type == MessageType::Transaction {
            let sender = sender.ok_or(Error::NoClientId)?.clone();
            return Ok(Kind::Half { sender, first_check_ms: self.first_check_ms(first) });
        }

        if messages.iter().any(|message| message::message_type(message) == MessageType::Delay) {
            return Ok(Kind::Delayed);
        }

        Ok(match lite_topic_of(first) {
            Some(name) => Kind::Lite(name.parse().map_err(InvalidMessage::LiteTopic)?),
            None => Kind::Queued(first_type),
        })
    }

    fn first_check_ms(&self, half: &v2::Message) -> u64 {
        let system = half.system_properties.as_ref();
        let asked =
            system.and_then(|system| system.orphaned_transaction_recovery_duration.as_ref());
        let delay = asked.and_then(duration).filter(|delay| !delay.is_zero());

        millis(delay.unwrap_or(self.replica.tunables().transactions.timeout))
    }
}

pub(super) fn lite_topic_of(message: &v2::Message) -> Option<&str> {
    let name = message.system_properties.as_ref()?.lite_topic.as_deref();
    name.filter(|_| message::message_type(message) == MessageType::Lite)
}
