//! The number of messages from producers, and the time of the last one. After a failover, this
//! tells a region that has served from one that stood still. Feature level 10.
//!
//! ```text
//! key    2e
//! value  count 8 | log time of the last one 8
//! ```

use bytes::Buf;
use proto::Timestamp;

use crate::store::{Batch, Error, Family, Kv, corrupt, prefix};

const KEY: [u8; 1] = [prefix::SEND_TOTAL];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SendTotal {
    pub(crate) count: u64,
    pub(crate) last: Timestamp,
}

impl SendTotal {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, Error> {
        let Some(value) = kv.get(Family::State, &KEY)? else { return Ok(Self::default()) };
        Self::decode(&value).ok_or_else(|| corrupt("send total", "value is too short", &KEY))
    }

    fn decode(mut value: &[u8]) -> Option<Self> {
        Some(Self { count: value.try_get_u64().ok()?, last: Timestamp(value.try_get_u64().ok()?) })
    }

    pub(crate) fn write(self, batch: &mut Batch) {
        if self.count > 0 {
            let value = [self.count, self.last.0].map(u64::to_be_bytes);
            batch.put(Family::State, &KEY, value.as_flattened());
        }
    }
}
