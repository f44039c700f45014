//! Traffic records: the count of one series in one slot of time.
//!
//! ```text
//! key    50 | span 1 | slot number 8 | series
//! value  messages 8 | bytes 8 | calls 8
//! ```
//! The series is encoded as in the RecordTraffic command.

use std::ops::ControlFlow;

use bytes::{BufMut, Bytes, BytesMut};

use super::commands::{Count, Series};
use crate::machine::base::{Encoding, Input};
use crate::store::{self, Batch, Error, Family, Kv, corrupt};

/// The length of a slot. The numbers are persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Span {
    TenMinutes = 0,
    Hour = 1,
    Day = 2,
    /// Has one slot.
    Forever = 3,
}

impl Span {
    pub(crate) const ALL: [Self; 4] = [Self::TenMinutes, Self::Hour, Self::Day, Self::Forever];
}

/// A period of traffic. The digest and range scans depend on the order of the fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    pub(crate) span: Span,
    /// The number of such spans since 1970.
    pub(crate) number: u64,
}

pub(crate) fn put(batch: &mut Batch, slot: Slot, series: &Series, count: Count) {
    let (key, value) = record(slot, series, count);
    batch.put(Family::State, &key, &value);
}

pub(crate) fn delete(batch: &mut Batch, slot: Slot, series: &Series) {
    batch.delete(Family::State, &record(slot, series, Count::default()).0);
}

pub(crate) fn load(kv: &dyn Kv, mut visit: impl FnMut(Slot, Series, Count)) -> Result<(), Error> {
    let range = ([store::prefix::TRAFFIC], [store::prefix::TRAFFIC + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = || corrupt("traffic", "record is not readable", key);
        let (slot, series, count) = parse(key, value).ok_or_else(invalid)?;
        visit(slot, series, count);
        Ok(ControlFlow::Continue(()))
    })
}

pub(crate) fn record(slot: Slot, series: &Series, count: Count) -> (BytesMut, BytesMut) {
    let mut key = BytesMut::new();
    key.put_u8(store::prefix::TRAFFIC);
    key.put_u8(slot.span as u8);
    key.put_u64(slot.number);
    series.encode(&mut key);
    (key, count.to_bytes())
}

fn parse(key: &[u8], value: &[u8]) -> Option<(Slot, Series, Count)> {
    let mut key = Input(Bytes::copy_from_slice(key.get(1..)?));
    let span = *Span::ALL.get(usize::from(key.u8().ok()?))?;
    let slot = Slot { span, number: key.u64().ok()? };
    let series = Series::decode(&mut key).ok()?;
    let count = Count::from_bytes(Bytes::copy_from_slice(value)).ok()?;
    Some((slot, key.end(series).ok()?, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let slot = Slot { span: Span::Hour, number: 258 };
        let series = Series::Sent("t".parse().unwrap());
        let count = Count { messages: 2, bytes: 3, calls: 1 };
        let (key, value) = record(slot, &series, count);
        assert_eq!(&key[..], b"\x50\x01\0\0\0\0\0\0\x01\x02\x06\0\x01t");
        assert_eq!(&value[..], b"\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01");
        assert_eq!(parse(&key, &value), Some((slot, series, count)));
        assert_eq!(parse(&key, &value[1..]), None);
    }
}
