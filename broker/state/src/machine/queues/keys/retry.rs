//! Retry records of the retry and dead-letter queue entries that a classic consumer sent back.
//!
//! ```text
//! key    13 | topic id 4 | queue 4 | offset 8
//! value  reconsume times 4 | length 2 | origin message id
//! ```
//! Written with the entry, and deleted when it expires. Before the entry exists, its timer holds
//! the value.

use std::ops::Range;

use bytes::{Buf, BufMut};
use proto::{MessageId, QueueId, QueueOffset, Topic};

use super::consume_queue::{EntryKey, entry_key};
use crate::machine::base::DigestHasher;
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt};

pub(crate) fn put(batch: &mut Batch, place: EntryKey, retry: &Retry) {
    let mut value = Vec::new();
    put_value(&mut value, retry);
    batch.put(Family::State, &key(place), &value);
}

pub(crate) fn get(kv: &dyn Kv, place: EntryKey) -> Result<Option<Retry>, Error> {
    let key = key(place);
    let Some(value) = kv.get(Family::State, &key)? else { return Ok(None) };
    let mut rest = &value[..];
    let retry = take_value(&mut rest).filter(|_| rest.is_empty());
    retry.ok_or_else(|| corrupt("retry", "value is not readable", &key)).map(Some)
}

pub(crate) fn key(place: EntryKey) -> [u8; 17] {
    entry_key(store::prefix::RETRY, place)
}

pub(crate) fn put_value(out: &mut Vec<u8>, retry: &Retry) {
    out.put_u32(retry.reconsume_times);
    store::text::put(out, retry.origin_id.as_str());
}

pub(crate) fn take_value(input: &mut &[u8]) -> Option<Retry> {
    Some(Retry {
        reconsume_times: input.try_get_u32().ok()?,
        origin_id: store::text::name(input).ok()?,
    })
}

/// Retry metadata that is delivered with a sent-back message, in addition to its stored bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retry {
    pub reconsume_times: u32,
    /// The offset message id of its first delivery. From feature level 6 on, a space and the delay
    /// level follow; that of a dead letter is 0.
    pub origin_id: MessageId,
}

impl Retry {
    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        fold.word(self.reconsume_times.into()).bytes(self.origin_id.as_str().as_bytes())
    }

    /// The two parts of [`Self::origin_id`].
    pub fn origin_and_level(&self) -> (&str, Option<&str>) {
        let text = self.origin_id.as_str();
        text.split_once(' ').map_or((text, None), |(origin, level)| (origin, Some(level)))
    }

    /// Whether entries of this topic can have a retry record.
    pub fn may_be_in(topic: &Topic) -> bool {
        topic.is_dead_letters() || proto::remoting::retrying_group(topic).is_some()
    }
}

/// Deletes the retry records of these entries.
pub(crate) fn delete(batch: &mut Batch, topic: TopicId, queue: QueueId, of: &Range<QueueOffset>) {
    let [from, below] = [of.start, of.end].map(|offset| key((topic, queue, offset)));
    batch.delete_range(Family::State, &from, &below);
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset};

    use super::*;
    use crate::store::TopicId;

    #[test]
    fn golden() {
        let place = (TopicId(1), QueueId(2), QueueOffset(3));
        assert_eq!(key(place), [0x13, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3]);
        let retry = Retry { reconsume_times: 4, origin_id: "o".parse().unwrap() };
        let mut value = vec![];
        put_value(&mut value, &retry);
        assert_eq!(value, b"\0\0\0\x04\0\x01o");
        assert_eq!(take_value(&mut &value[..]), Some(retry));
        assert!((0..value.len()).all(|end| take_value(&mut &value[..end]).is_none()));
    }
}
