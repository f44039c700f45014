//! Consumer group metadata records, stored apart from the group's settings.
//!
//! ```text
//! key    31 | consumer group id 4
//! value  born 8 | enabled flag
//! ```
//! One per consumer group. `born` is the id of the command that created it: deliveries with a lower
//! id belong to an earlier group of the same name.

use std::ops::ControlFlow;

use crate::store::{self, Batch, ConsumerGroupId, Error, Family, Kv, corrupt};

/// Consumer group metadata that is not part of its settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GroupMetadata {
    pub born: u64,
    /// Whether the group may receive messages.
    pub enabled: bool,
}

pub(crate) fn put(batch: &mut Batch, group: ConsumerGroupId, metadata: &GroupMetadata) {
    batch.put(Family::State, &key(group), &value(metadata));
}

/// Visits the metadata of every consumer group, by id.
///
/// # Errors
/// The store cannot be read, holds a corrupt record, or `visit` failed.
pub(crate) fn load(
    kv: &dyn Kv,
    mut visit: impl FnMut(ConsumerGroupId, GroupMetadata) -> Result<(), &'static str>,
) -> Result<(), Error> {
    let range = ([store::prefix::GROUP_METADATA], [store::prefix::GROUP_METADATA + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, bytes| {
        let invalid = |problem| corrupt("consumer group standing", problem, key);
        let group = parse_key(key).ok_or_else(|| invalid("key has a wrong length"))?;
        let metadata = parse_value(bytes).ok_or_else(|| invalid("value is not readable"))?;
        visit(group, metadata).map_err(invalid)?;
        Ok(ControlFlow::Continue(()))
    })
}

fn key(group: ConsumerGroupId) -> [u8; 5] {
    let mut key = [store::prefix::GROUP_METADATA; 5];
    key[1..].copy_from_slice(&group.0.to_be_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<ConsumerGroupId> {
    Some(ConsumerGroupId(u32::from_be_bytes(key.get(1..)?.try_into().ok()?)))
}

fn value(metadata: &GroupMetadata) -> [u8; 9] {
    let mut value = [0; 9];
    value[..8].copy_from_slice(&metadata.born.to_be_bytes());
    value[8] = metadata.enabled.into();
    value
}

fn parse_value(value: &[u8]) -> Option<GroupMetadata> {
    let (born, enabled) = value.split_at_checked(8)?;
    let born = u64::from_be_bytes(born.try_into().ok()?);
    match enabled {
        [flag @ (0 | 1)] => Some(GroupMetadata { born, enabled: *flag == 1 }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn metadata_survives_the_store(id: u32, born: u64, enabled: bool) {
            let metadata = GroupMetadata { born, enabled };
            prop_assert_eq!(parse_value(&value(&metadata)), Some(metadata));
            prop_assert_eq!(parse_key(&key(ConsumerGroupId(id))), Some(ConsumerGroupId(id)));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = (parse_key(&bytes), parse_value(&bytes));
        }
    }

    #[test]
    fn golden() {
        assert_eq!(key(ConsumerGroupId(258)), [0x31, 0, 0, 1, 2]);
        let metadata = GroupMetadata { born: 1, enabled: true };
        assert_eq!(value(&metadata), [0, 0, 0, 0, 0, 0, 0, 1, 1]);
    }
}
