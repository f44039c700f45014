//! In-flight records: delivered messages that are not acknowledged yet.
//!
//! ```text
//! key    06 | consumer group id 4 | topic id 4 | queue 4 | offset 8
//! value  due 8 | since 8 | delivery 8 | attempt 4 | flags 1 [| block 8] [| attempt id 8]
//!        [| mask 8] | client, to the end
//! flags  1 auto renew, 2 block, 4 attempt id, 8 mask
//! ```
//! From feature level 2 on, one record can cover several messages of a page of 64 offsets. The mask
//! lists them, and the key holds the last one's offset.

use std::ops::ControlFlow;

use bytes::{Buf, BufMut};
use proto::{ClientId, QueueId, QueueOffset, Timestamp};

use super::offset_page::Page;
use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, TopicId, corrupt};

/// Identifies an in-flight message of a consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InFlightKey {
    pub group: ConsumerGroupId,
    pub topic: TopicId,
    pub queue: QueueId,
    pub offset: QueueOffset,
}

/// One delivery. The client is stored with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivery {
    /// When the message may be delivered again.
    pub due: Timestamp,
    /// When this delivery was made.
    pub since: Timestamp,
    /// Distinguishes this delivery from other deliveries of the message.
    pub id: u64,
    /// 1 for the message's first delivery; 0 if it was skipped and waits for its message group.
    pub attempt: u32,
    /// The leader renews the delivery while the client is alive.
    pub auto_renew: bool,
    /// `None` for unordered deliveries.
    pub order: Option<Order>,
}

/// The FIFO metadata of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Order {
    /// Hash of the message group; 0 for messages without one.
    pub block: u64,
    /// Identifies, across its retries, the receive call that got the delivery.
    pub attempt_id: Option<u64>,
}

mod flag {
    pub(crate) const AUTO_RENEW: u8 = 1;
    pub(crate) const BLOCK: u8 = 2;
    pub(crate) const ATTEMPT_ID: u8 = 4;
    pub(crate) const MASK: u8 = 8;
    pub(crate) const ALL: u8 = AUTO_RENEW | BLOCK | ATTEMPT_ID | MASK;
}

/// The attempt id of a suspended delivery. Such a delivery is never replayed to a retried receive
/// call, so it needs no real attempt id.
pub(crate) const SUSPENDED: u64 = u64::MAX;

impl Delivery {
    /// The attempts that count against the consumer group's limit.
    pub(crate) fn counted_attempts(&self) -> u32 {
        let suspended = self.order.is_some_and(|order| order.attempt_id == Some(SUSPENDED));
        self.attempt.saturating_sub(suspended.into())
    }

    /// Whether the delivery may not have reached its client: it is auto-renewed, and has never been
    /// renewed.
    pub fn is_unconfirmed(&self) -> bool {
        let first_end = self.since.plus(proto::limits::AUTO_RENEW_INVISIBLE);
        self.auto_renew && self.due <= first_end
    }
}

pub fn put(batch: &mut Batch, place: &InFlightKey, delivery: &Delivery, client: &ClientId) {
    put_record(batch, place, Page::locate(place.offset).1, delivery, client);
}

/// Writes one record for the offsets in `mask`, of which `last` is the last.
pub(crate) fn put_record(
    batch: &mut Batch,
    last: &InFlightKey,
    mask: u64,
    delivery: &Delivery,
    client: &ClientId,
) {
    let mask = (mask.count_ones() > 1).then_some(mask);
    batch.put(Family::State, &key(last), &value(delivery, mask, client.as_str()));
}

pub fn delete(batch: &mut Batch, place: &InFlightKey) {
    batch.delete(Family::State, &key(place));
}

/// Visits every delivery in flight, record by record.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(InFlightKey, Delivery, ClientId) -> Result<(), &'static str>,
) -> Result<(), Error> {
    load_records(kv, |last, mask, delivery, client| {
        let mut offsets = Page::locate(last.offset).0.offsets(mask);
        offsets
            .try_for_each(|offset| visit(InFlightKey { offset, ..last }, delivery, client.clone()))
    })
}

/// Visits every record: its last message, its mask, its delivery and its client.
pub(crate) fn load_records(
    kv: &dyn Kv,
    mut visit: impl FnMut(InFlightKey, u64, Delivery, ClientId) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::IN_FLIGHT], [store::prefix::IN_FLIGHT + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, bytes| {
        let invalid = |problem| corrupt("in-flight", problem, key);
        let place = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let (delivery, mask, client) =
            parse_value(bytes).ok_or_else(|| invalid("value is not readable"))?;
        let last = Page::locate(place.offset).1;
        let mask = mask.unwrap_or(last);
        if mask.leading_zeros() != last.leading_zeros() {
            return Err(invalid("the key is not the last offset of the mask"));
        }
        visit(place, mask, delivery, client).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(place: &InFlightKey) -> [u8; 21] {
    let mut key = [store::prefix::IN_FLIGHT; 21];
    key[1..5].copy_from_slice(&place.group.0.to_be_bytes());
    key[5..9].copy_from_slice(&place.topic.0.to_be_bytes());
    key[9..13].copy_from_slice(&place.queue.0.to_be_bytes());
    key[13..].copy_from_slice(&place.offset.0.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<InFlightKey> {
    let key: &[u8; 21] = key.try_into().ok()?;
    let mut rest = &key[1..];
    Some(InFlightKey {
        group: ConsumerGroupId(rest.get_u32()),
        topic: TopicId(rest.get_u32()),
        queue: QueueId(rest.get_u32()),
        offset: QueueOffset(rest.get_u64()),
    })
}

fn value(delivery: &Delivery, mask: Option<u64>, client: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(53 + client.len());
    out.put_u64(delivery.due.0);
    out.put_u64(delivery.since.0);
    out.put_u64(delivery.id);
    out.put_u32(delivery.attempt);
    let attempt_id = delivery.order.and_then(|order| order.attempt_id);
    let set = |flag, on: bool| if on { flag } else { 0 };
    out.put_u8(
        set(flag::AUTO_RENEW, delivery.auto_renew)
            | set(flag::BLOCK, delivery.order.is_some())
            | set(flag::ATTEMPT_ID, attempt_id.is_some())
            | set(flag::MASK, mask.is_some()),
    );
    if let Some(order) = delivery.order {
        out.put_u64(order.block);
    }
    if let Some(attempt) = attempt_id {
        out.put_u64(attempt);
    }
    if let Some(mask) = mask {
        out.put_u64(mask);
    }
    out.put_slice(client.as_bytes());
    out
}

fn parse_value(value: &[u8]) -> Option<(Delivery, Option<u64>, ClientId)> {
    let (mut fixed, mut rest) = value.split_at_checked(29)?;
    let mut delivery = Delivery {
        due: Timestamp(fixed.get_u64()),
        since: Timestamp(fixed.get_u64()),
        id: fixed.get_u64(),
        attempt: fixed.get_u32(),
        auto_renew: false,
        order: None,
    };
    let flags = fixed.get_u8();
    let is = |flag| flags & flag != 0;
    if flags & !flag::ALL != 0 || is(flag::ATTEMPT_ID) && !is(flag::BLOCK) {
        return None;
    }
    delivery.auto_renew = is(flag::AUTO_RENEW);
    if is(flag::BLOCK) {
        let block = rest.try_get_u64().ok()?;
        let attempt_id = if is(flag::ATTEMPT_ID) { Some(rest.try_get_u64().ok()?) } else { None };
        delivery.order = Some(Order { block, attempt_id });
    }
    let mask = if is(flag::MASK) { Some(rest.try_get_u64().ok()?) } else { None };
    Some((delivery, mask, str::from_utf8(rest).ok()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn delivery(n: [u64; 3], attempt: u32, auto_renew: bool) -> Delivery {
        let [due, since, id] = n;
        let due = Timestamp(due);
        let since = Timestamp(since);
        Delivery { due, since, id, attempt, auto_renew, order: None }
    }

    fn order(block: u64, attempt_id: Option<u64>) -> Order {
        Order { block, attempt_id }
    }

    proptest! {
        #[test]
        fn a_delivery_survives_the_store(
            place: (u32, u32, u32, u64), n: [u64; 3], attempt: u32, auto_renew: bool,
            client in "[a-z0-9@.-]{1,60}", ordered: Option<(u64, Option<u64>)>, mask: Option<u64>,
        ) {
            let place = InFlightKey {
                group: ConsumerGroupId(place.0),
                topic: TopicId(place.1),
                queue: QueueId(place.2),
                offset: QueueOffset(place.3),
            };
            let order = ordered.map(|(block, attempt_id)| order(block, attempt_id));
            let delivery = Delivery { order, ..delivery(n, attempt, auto_renew) };
            prop_assert_eq!(parse_key(&key(&place)), Some(place));
            let client_id = client.parse().unwrap();
            let bytes = value(&delivery, mask, &client);
            prop_assert_eq!(parse_value(&bytes), Some((delivery, mask, client_id)));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = (parse_key(&bytes), parse_value(&bytes));
        }
    }

    #[test]
    fn golden() {
        let place = InFlightKey {
            group: ConsumerGroupId(1),
            topic: TopicId(2),
            queue: QueueId(3),
            offset: QueueOffset(4),
        };
        let expected = [6, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4];
        assert_eq!(key(&place), expected);
        let mut expected = vec![];
        for number in [5_u64, 6, 7] {
            expected.extend(number.to_be_bytes());
        }
        expected.extend([0, 0, 0, 8, 1, b'c']);
        assert_eq!(value(&delivery([5, 6, 7], 8, true), None, "c"), expected);

        expected.truncate(28);
        expected.extend([9, 0, 0, 0, 0, 0, 0, 0, 0x11, b'c']);
        assert_eq!(value(&delivery([5, 6, 7], 8, true), Some(0x11), "c"), expected);

        expected.truncate(28);
        expected.extend([6, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 10, b'c']);
        let ordered = Delivery { order: Some(order(9, Some(10))), ..delivery([5, 6, 7], 8, false) };
        assert_eq!(value(&ordered, None, "c"), expected);
    }
}
