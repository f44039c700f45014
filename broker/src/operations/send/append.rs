//! The send path of both protocols: admission, index and deduplication keys, and the proposal.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use commitlog::Bug;
use gateway::capacity::Lease;
use md5::{Digest, Md5};
use proto::placement_rpc::PlacementHistory;
use proto::v2::{self, MessageType, Permission};
use proto::{ClientId, InvalidMessage, Queue, QueueId, Topic, message, tag_hash};

use super::SendOps;
use crate::machine::base::level;
use crate::machine::{
    Append, AppendDelayed, AppendManyKeys, AppendResult, Command, DelayedMessage, LiteCommand,
    NewMessage, Outcome, PlacedSend, Sends, TopicConfig,
};
use crate::operations::messages::{Sent, id_of, key_index};
use crate::replica::{Bound, Error, unexpected};

impl SendOps {
    /// Admits a send if the disks and `limits.send_bytes` have room. Its bytes count against that
    /// limit until the lease is dropped.
    pub(crate) fn admit(&self, messages: &[Bytes]) -> Result<Lease, Error> {
        if self.replica.disk.is_full() {
            return Err(Error::Overloaded(Bound::Disk));
        }
        let bytes = messages.iter().map(Bytes::len).sum();
        self.send_budget.take(bytes).ok_or(Error::Overloaded(Bound::SendBytes))
    }

    /// The topic's settings and its placement history, from one state.
    pub(super) fn placed_topic(
        &self,
        topic: &Topic,
    ) -> Option<(TopicConfig, Option<Arc<PlacementHistory>>)> {
        self.view.read(|state| {
            Some((
                state.topic(topic)?.config().clone(),
                state.catalog.placement_history(topic).cloned(),
            ))
        })
    }

    /// The command for the type of validated messages.
    pub(super) fn command(
        &self,
        client: Option<&ClientId>,
        queue: Queue,
        messages: &[v2::Message],
        mut new: Vec<NewMessage>,
    ) -> Result<Sends, Error> {
        let has_many_keys = key_index::has_many(&new)
            && self.view.level() >= level::MANY_KEYS
            && messages.iter().map(message::message_type).all(|kind| {
                matches!(kind, MessageType::Normal | MessageType::Fifo | MessageType::Priority)
            });
        if !has_many_keys {
            for message in &mut new {
                key_index::shorten(&mut message.key_hashes);
            }
        }
        if message::message_type(&messages[0]) == MessageType::Transaction {
            assert_eq!(new.len(), 1, "a transactional message was checked to be alone");
            let half = self.transactions.half_command(client, queue, &messages[0], new.remove(0));
            return half.map(Sends::Half);
        }
        let Queue { topic, id: queue } = queue;
        if messages.iter().any(|message| message::message_type(message) == MessageType::Delay) {
            let delayed = |(wire, message): (&v2::Message, NewMessage)| DelayedMessage {
                due: message::delivery_time(wire).unwrap_or_default(),
                message,
            };
            let messages = messages.iter().zip(new).map(delayed).collect();
            return Ok(Sends::Delayed(AppendDelayed { topic, queue, messages }));
        }
        let append = Append { topic, queue, messages: new };
        Ok(if has_many_keys {
            Sends::ManyKeys(AppendManyKeys(append))
        } else {
            Sends::Append(append)
        })
    }

    /// Proposes the command of `messages`, for a topic that does not deduplicate by key. With
    /// `placed_at`, it is rejected if the topic has another version by then. `sends` is that of
    /// [`Replica::submit_sends`](crate::replica::Replica::submit_sends).
    pub(super) async fn append(
        &self,
        send: Sends,
        mut messages: Vec<v2::Message>,
        placed_at: Option<u64>,
        sends: usize,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        let has_many_keys = matches!(send, Sends::ManyKeys(_));
        let mut append = match send {
            // The rarer paths are boxed, so that the future of every send stays small.
            Sends::Half(half) => {
                let sent = self.transactions.send_half(half, messages.remove(0), sends, deadline);
                return Ok(vec![Box::pin(sent).await?]);
            }
            Sends::Delayed(delayed) => {
                return Box::pin(self.timers.send_delayed(delayed, messages, sends, deadline))
                    .await;
            }
            Sends::Append(append) | Sends::ManyKeys(AppendManyKeys(append)) => append,
        };
        let topic = append.topic.clone();
        let bytes = append.messages.iter().map(|new| new.bytes.len()).sum();
        let mut placed = match Bug::B27.is_injected() && messages.len() > 1 {
            true => Box::pin(append_first(self, &mut append, deadline)).await?,
            false => Vec::new(),
        };
        let parts = append_command(append, &messages[0], has_many_keys, placed_at)?.encode();
        match self.replica.submit_sends(parts, sends, deadline).await? {
            Outcome::Appended { messages, .. } => placed.extend(messages),
            other => unexpected(&other),
        }
        assert_eq!(placed.len(), messages.len(), "one place for each message");
        let kind = message::message_type(&messages[0]);
        let bodies = messages.iter().map(|message| message.body.len());
        self.replica.metrics.sent((&topic, kind), bytes, bodies);
        Ok(messages
            .into_iter()
            .zip(placed)
            .map(|(message, place)| Sent {
                message_id: id_of(message),
                offset: Some(place.offset),
                transaction: None,
                recall: None,
            })
            .collect())
    }
}

fn append_command(
    append: Append,
    first: &v2::Message,
    has_many_keys: bool,
    placed_at: Option<u64>,
) -> Result<Command, Error> {
    if let Some(name) = lite_topic_of(first) {
        let lite_topic = name.parse().map_err(InvalidMessage::LiteTopic)?;
        return Ok(Command::Lite(LiteCommand::Append { lite_topic, append }));
    }
    let send =
        if has_many_keys { Sends::ManyKeys(AppendManyKeys(append)) } else { Sends::Append(append) };
    Ok(match placed_at {
        Some(topic_version) => {
            Command::PlacedSend(PlacedSend { topic_version, keys: Vec::new(), send }.into())
        }
        None => send.into(),
    })
}

pub(super) fn check_writable(topic: &Topic, config: &TopicConfig) -> Result<(), Error> {
    match config.permission {
        Permission::Write | Permission::ReadWrite => Ok(()),
        _ => Err(Error::NotWritable(topic.clone())),
    }
}

/// The queue of the messages' priority in a PRIORITY topic. Priorities beyond the last queue share it.
pub(super) fn priority_queue(
    config: &TopicConfig,
    messages: &[v2::Message],
) -> Result<Option<QueueId>, Error> {
    if !config.accepts.contains(&MessageType::Priority) {
        return Ok(None);
    }
    let of = |message: &v2::Message| message.system_properties.as_ref()?.priority;
    let bad = |why| Error::BadSetting { field: "priority", why };
    let first = of(&messages[0]);
    if messages.iter().any(|message| of(message) != first) {
        return Err(bad("must be the same for all messages of a request"));
    }
    let priority = first.map(u32::try_from).transpose().map_err(|_| bad("must not be negative"))?;
    Ok(priority.map(|priority| QueueId(priority.min(config.queues.saturating_sub(1)))))
}

pub(super) fn lite_topic_of(message: &v2::Message) -> Option<&str> {
    let name = message.system_properties.as_ref()?.lite_topic.as_deref();
    name.filter(|_| message::message_type(message) == MessageType::Lite)
}

pub(crate) fn new_message(
    client: Option<&ClientId>,
    topic: &Topic,
    message: &v2::Message,
    bytes: Bytes,
) -> NewMessage {
    let system = message.system_properties.as_ref();
    NewMessage {
        tag_hash: tag_hash(system.and_then(|s| s.tag.as_deref()).unwrap_or_default()),
        key_hashes: key_index::hashes(message.system_properties.as_deref()),
        dedupe: client.zip(system).map(|(client, s)| dedupe_key(client, topic, s, message)),
        bytes,
    }
}

/// Identifies one logical send across a client's retries. Message ids alone are not enough:
/// containers with the same address and process id generate the same ones.
fn dedupe_key(
    client: &ClientId,
    topic: &Topic,
    system: &v2::SystemProperties,
    message: &v2::Message,
) -> u128 {
    let body = &message.body;
    let mut hash = Md5::new();
    for text in [client.as_str(), topic.as_str(), &system.message_id] {
        hash.update(u64::try_from(text.len()).unwrap_or(u64::MAX).to_be_bytes());
        hash.update(text.as_bytes());
    }
    hash.update(u64::try_from(body.len()).unwrap_or(u64::MAX).to_be_bytes());
    hash.update(crc32fast::hash(body).to_be_bytes());
    // A retry's response uses the retry's delivery time, so that must equal the original's.
    if let Some(due) = message::delivery_time(message) {
        hash.update(due.0.to_be_bytes());
    }
    u128::from_be_bytes(hash.finalize().into())
}

/// B27: removes the first message from a batch and appends it separately.
async fn append_first(
    ops: &SendOps,
    append: &mut Append,
    deadline: Instant,
) -> Result<Vec<AppendResult>, Error> {
    let messages = vec![append.messages.remove(0)];
    let command =
        Command::Append(Append { topic: append.topic.clone(), queue: append.queue, messages });
    match ops.replica.propose(&command, deadline).await? {
        Outcome::Appended { messages, .. } => Ok(messages),
        other => unexpected(&other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(client: &str, topic: &str, id: &str, body: &[u8]) -> u128 {
        let system = v2::SystemProperties { message_id: id.into(), ..Default::default() };
        let client = client.parse().expect("a client id");
        let message = v2::Message { body: Bytes::copy_from_slice(body), ..Default::default() };
        dedupe_key(&client, &topic.parse().expect("a topic"), &system, &message)
    }

    #[test]
    fn a_repeated_send_has_the_same_key_and_another_send_another() {
        let first = key("c", "t", "id", b"body");
        assert_eq!(first, key("c", "t", "id", b"body"));
        let others = [
            key("d", "t", "id", b"body"),
            key("c", "u", "id", b"body"),
            key("c", "t", "ie", b"body"),
            key("c", "t", "id", b"bodz"),
            key("ct", "i", "d", b"body"),
        ];
        for other in others {
            assert_ne!(first, other);
        }
    }

    /// Leaders of different versions must agree, or a retry across an upgrade is stored twice.
    #[test]
    fn keys_never_change() {
        assert_eq!(key("c", "t", "id", b"body"), 0xa00e_3a57_6b18_f024_2bdc_011e_1792_daa3);
    }
}
