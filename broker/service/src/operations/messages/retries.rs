//! The properties that a retry or a dead letter is delivered with.

use bytes::Bytes;
use prost::Message as _;
use proto::encoded_message::{Malformed, borrowed::BorrowedMessage, with_classic_part};
use proto::remoting::{self, properties};
use proto::{Queue, QueueId, QueueOffset, Topic, classic, v2};

use super::{MessageOps, assemble::Packed, stored::StoredMessage};
use crate::machine::{MessageRef, Rejection, Retry};
use crate::replica::Error;
use crate::replica::error::store;

pub(crate) fn signed(times: u32) -> i32 {
    times.try_into().unwrap_or(i32::MAX)
}

impl MessageOps {
    /// Adds the reconsume count and the origin to a message that was sent back. `None` if its
    /// entry has expired meanwhile.
    pub(crate) fn with_retry(
        &self,
        stored: StoredMessage<'_>,
        packed: Packed,
    ) -> Result<Option<Packed>, Error> {
        let StoredMessage { topic, at, .. } = stored;
        if !Retry::may_be_in(topic) {
            return Ok(Some(packed));
        }
        let Ok(retry) = self.retry_of(topic, at.queue, at.offset)? else { return Ok(None) };
        let Some(retry) = retry else { return Ok(Some(packed)) };
        let bytes = with_retry_properties(&packed.bytes, stored, &retry)
            .map_err(|error| stored.unreadable(error))?;
        Ok(Some(Packed { bytes, ..packed }))
    }

    pub(crate) fn retry_of(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Result<Option<Retry>, Rejection>, Error> {
        self.view
            .read(|state| state.retry_record(topic, queue, offset))
            .map_err(|error| store(&error))
    }

    /// Lets `inspect` see the message of a queue entry, as it is stored. A lost message is empty.
    pub(crate) fn inspect<T>(
        &self,
        queue: &Queue,
        offset: QueueOffset,
        inspect: impl FnOnce(&BorrowedMessage<'_>) -> T,
    ) -> Result<T, Error> {
        let (at, bytes) = self.read_at(queue, offset)?;
        let bytes = &bytes.unwrap_or_default();
        Ok(inspect(&StoredMessage { topic: &queue.topic, at, bytes }.borrow()?))
    }

    /// Like [`Self::inspect`], but decoded. A lost message has only its topic.
    pub(crate) fn classic_message(
        &self,
        queue: &Queue,
        offset: QueueOffset,
    ) -> Result<classic::Message, Error> {
        let (at, bytes) = self.read_at(queue, offset)?;
        let Some(bytes) = bytes else {
            let topic = Some(v2::Resource { name: queue.topic.to_string(), ..Default::default() });
            return Ok(classic::Message { topic, ..Default::default() });
        };
        classic::Message::decode(bytes)
            .map_err(|error| Error::unreadable(at.position, at.len, &error))
    }

    /// The location and the bytes of a queue entry's message. A lost one has no bytes.
    fn read_at(
        &self,
        Queue { topic, id }: &Queue,
        offset: QueueOffset,
    ) -> Result<(MessageRef, Option<Bytes>), Error> {
        let held = self.view.queue_range(topic, *id)?;
        let expired = Rejection::OffsetOutOfRange { min: held.start, max: held.end };
        let entry = self.view.queue_entry(topic, *id, offset)?.ok_or(expired)?;

        let at = MessageRef::new(*id, &entry);
        if self.view.is_lost(entry.position) {
            return Ok((at, None));
        }
        Ok((at, Some(self.view.read_message(topic, at)?.ok_or(expired)?)))
    }

    /// The topic that a retry or a dead letter was first sent to.
    pub(crate) fn first_topic(&self, queue: &Queue, offset: QueueOffset) -> Option<Topic> {
        let message = self.classic_message(queue, offset).ok()?;
        let properties = message.classic.unwrap_or_default().properties;
        match properties.get(properties::RETRY_TOPIC) {
            Some(name) => remoting::topic(name).ok(),
            None => Topic::from_resource(message.topic.as_ref()).ok(),
        }
    }
}

/// Gives `message`, which is made from a retry or a dead letter, the properties of RocketMQ's copy.
pub(super) fn with_retry_properties(
    message: &[u8],
    stored: StoredMessage<'_>,
    retry: &Retry,
) -> Result<Bytes, Malformed> {
    let first = BorrowedMessage::read(stored.bytes)?.topic()?;
    let first = Topic::from_resource(Some(&first)).map_err(|_| Malformed)?;
    with_classic_part(message, |classic| add_retry_properties(retry, classic, &first, stored.topic))
}

/// The message was sent to `first`, and is now in `topic`.
fn add_retry_properties(
    retry: &Retry,
    classic: &mut classic::Classic,
    first: &Topic,
    topic: &Topic,
) {
    let (origin_id, level) = retry.origin_and_level();
    classic.reconsume_times = signed(retry.reconsume_times);
    // A copy that a client sent to its retry topic has these already.
    for (name, value) in [
        (properties::RETRY_TOPIC, remoting::topic_name(first.as_str())),
        (properties::ORIGIN_MESSAGE_ID, origin_id),
    ] {
        classic.properties.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
    let was_retried = !topic.is_dead_letters() || retry.reconsume_times > 1;
    let group = proto::name::owning_group(topic.as_str()).filter(|_| was_retried);
    let retries =
        group.and_then(|group| group.parse().ok()).map(|group| remoting::retry_topic(&group));
    for (name, value) in [
        (properties::WAIT, Some("false")),
        (properties::DELAY, level),
        (properties::REAL_TOPIC, retries.as_ref().map(Topic::as_str)),
        (properties::REAL_QID, retries.as_ref().map(|_| "0")),
    ] {
        classic.properties.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }
}
