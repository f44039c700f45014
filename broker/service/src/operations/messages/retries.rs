//! The properties that a retry or a dead letter is delivered with.

use bytes::Bytes;
use prost::Message as _;
use proto::encoded_message::Malformed;
use proto::remoting::{self, properties};
use proto::{Queue, QueueId, QueueOffset, Topic, classic, v2};

use super::{MessageOps, assemble::Packed, stored::StoredMessage};
use crate::machine::{MessageRef, Rejection, Retry};
use crate::replica::Error;
use crate::replica::error::store;

fn retried(
    packed: Bytes,
    stored: &Bytes,
    topic: &Topic,
    retry: &Retry,
) -> Result<Bytes, Malformed> {
    let first = classic::Message::decode(stored.clone())?.topic.unwrap_or_default();
    let mut message = classic::Message::decode(packed)?;
    add_retry_properties(retry, &mut message, &first, topic)?;
    Ok(message.encode_to_vec().into())
}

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
        let bytes = retried(packed.bytes, stored.bytes, topic, &retry)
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

    /// The message of a queue entry, as it is stored. A lost message is empty.
    pub(crate) fn classic_message(
        &self,
        Queue { topic, id }: &Queue,
        offset: QueueOffset,
    ) -> Result<classic::Message, Error> {
        let held = self.view.queue_range(topic, *id)?;
        let expired = Rejection::OffsetOutOfRange { min: held.start, max: held.end };
        let entry = self.view.queue_entry(topic, *id, offset)?.ok_or(expired)?;
        if self.view.is_lost(entry.position) {
            let topic = Some(v2::Resource { name: topic.to_string(), ..Default::default() });
            return Ok(classic::Message { topic, ..Default::default() });
        }
        let bytes = self.view.read_message(topic, MessageRef::new(*id, &entry))?;
        classic::Message::decode(bytes.ok_or(expired)?)
            .map_err(|error| Error::unreadable(entry.position, entry.len, &error))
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

/// Gives a message that was sent to `first`, and is now a retry or a dead letter in `topic`, the
/// properties of RocketMQ's copy.
pub(super) fn add_retry_properties(
    retry: &Retry,
    message: &mut classic::Message,
    first: &v2::Resource,
    topic: &Topic,
) -> Result<(), Malformed> {
    let first = Topic::from_resource(Some(first)).map_err(|_| Malformed)?;
    let (origin_id, level) = retry.origin_and_level();
    let classic = message.classic.get_or_insert_default();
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
    Ok(())
}
