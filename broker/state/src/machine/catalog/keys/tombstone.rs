//! The records of recently deleted topics and consumer groups (feature level 9), and of recently
//! lifted quotas (feature level 10).
//!
//! ```text
//! key    47 | kind 1: topic 0, consumer group 1; quota of a topic 2, group 3, client 4 | name
//! value  version 8
//! ```

use std::{collections::BTreeMap, ops::ControlFlow};

use crate::store::{Batch, Error, Family, Kv, corrupt, prefix};

/// The numbers are persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Topic = 0,
    Group = 1,
    TopicQuota = 2,
    GroupQuota = 3,
    ClientQuota = 4,
}

pub(crate) fn put(batch: &mut Batch, kind: Kind, name: &str, version: u64) {
    batch.put(Family::State, &key(kind, name), &version.to_be_bytes());
}

pub(crate) fn delete(batch: &mut Batch, kind: Kind, name: &str) {
    batch.delete(Family::State, &key(kind, name));
}

pub(crate) fn load(kv: &dyn Kv) -> Result<BTreeMap<(Kind, String), u64>, Error> {
    let mut versions = BTreeMap::new();
    kv.scan(Family::State, &[prefix::TOMBSTONE], &[prefix::TOMBSTONE + 1], &mut |key, value| {
        let invalid = |problem| corrupt("tombstone", problem, key);
        let subject = parse_key(key).ok_or_else(|| invalid("key is not readable"))?;
        let version = value.try_into().map_err(|_| invalid("value has a wrong length"))?;
        versions.insert(subject, u64::from_be_bytes(version));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(versions)
}

fn key(kind: Kind, name: &str) -> Vec<u8> {
    [&[prefix::TOMBSTONE, kind as u8], name.as_bytes()].concat()
}

fn parse_key(key: &[u8]) -> Option<(Kind, String)> {
    let (kind, name) = match key {
        [_, 0, name @ ..] => (Kind::Topic, name),
        [_, 1, name @ ..] => (Kind::Group, name),
        [_, 2, name @ ..] => (Kind::TopicQuota, name),
        [_, 3, name @ ..] => (Kind::GroupQuota, name),
        [_, 4, name @ ..] => (Kind::ClientQuota, name),
        _ => return None,
    };
    Some((kind, str::from_utf8(name).ok()?.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        assert_eq!(key(Kind::Topic, "t"), [0x47, 0, b't']);
        assert_eq!(parse_key(&[0x47, 1, b'g']), Some((Kind::Group, "g".to_owned())));

        for (number, kind) in [(2, Kind::TopicQuota), (3, Kind::GroupQuota), (4, Kind::ClientQuota)]
        {
            assert_eq!(key(kind, "q"), [0x47, number, b'q']);
            assert_eq!(parse_key(&key(kind, "q")), Some((kind, "q".to_owned())));
        }
    }
}
