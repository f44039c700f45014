//! The records of rollouts. Feature level 10.
//!
//! ```text
//! key    54 | topic id 4 | length 2 | consumer group
//! value  count 2 | for each filter: type 1 | length 4 | expression
//!        and from level 11 on, unless all are 0: has locked 1 | for each filter: status 1
//!
//! key    55 | topic id 4 | length 2 | consumer group | queue 4 | page number 8
//! value  a bit for each of the page's 128 offsets that is set aside 16
//! ```
//! They name the consumer group, which may not exist before its first commit.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proto::{ConsumerGroup, QueueId};

use super::filters::FilterList;
use super::offset_set::Page;
use crate::machine::base::{Field, Input};
use crate::store::{self, Batch, Error, Family, Kv, TopicId, corrupt, prefix};

pub(super) enum Record {
    Filters(FilterList),
    Page { queue: QueueId, number: u64, page: Page },
}

/// Deletes the record if it is empty.
pub(super) fn put(batch: &mut Batch, topic: TopicId, group: &ConsumerGroup, record: &Record) {
    let (prefix, is_empty) = match record {
        Record::Filters(list) => (prefix::ROLLOUT_FILTERS, list.filters.is_empty()),
        Record::Page { page, .. } => (prefix::SET_ASIDE, *page == 0),
    };
    let mut key = vec![prefix];
    key.put_u32(topic.0);
    store::text::put(&mut key, group.as_str());

    let mut value = BytesMut::new();
    match record {
        Record::Filters(list) => {
            list.expressions().encode_field(&mut value);
            if !list.is_plain() {
                list.encode_statuses(&mut value);
            }
        }
        Record::Page { queue, number, page } => {
            key.put_u32(queue.0);
            key.put_u64(*number);
            value.put_u128(*page);
        }
    }

    if is_empty {
        batch.delete(Family::State, &key);
    } else {
        batch.put(Family::State, &key, &value);
    }
}

pub(super) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(TopicId, &ConsumerGroup, Record),
) -> Result<(), Error> {
    let from = [prefix::ROLLOUT_FILTERS];
    let below = [prefix::SET_ASIDE + 1];
    kv.scan(Family::State, &from, &below, &mut |key, value| {
        let (topic, group, record) =
            parse(key, value).ok_or_else(|| corrupt("rollout", "it is malformed", key))?;
        visit(topic, &group, record);
        Ok(ControlFlow::Continue(()))
    })
}

fn parse(mut key: &[u8], mut value: &[u8]) -> Option<(TopicId, ConsumerGroup, Record)> {
    let prefix = key.try_get_u8().ok()?;
    let topic = TopicId(key.try_get_u32().ok()?);
    let group = store::text::name(&mut key).ok()?;

    let record = if prefix == prefix::ROLLOUT_FILTERS {
        let mut input = Input(Bytes::copy_from_slice(value));
        let mut list = FilterList::awaited(input.field("filters").ok()?);
        if input.0.has_remaining() {
            list.decode_statuses(&mut input).ok()?;
        }
        Record::Filters(list)
    } else {
        Record::Page {
            queue: QueueId(key.try_get_u32().ok()?),
            number: key.try_get_u64().ok()?,
            page: value.try_get_u128().ok()?,
        }
    };
    Some((topic, group, record))
}
