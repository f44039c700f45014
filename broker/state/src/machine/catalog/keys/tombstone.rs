//! The records of recently deleted topics and consumer groups (feature level 9), and of recently
//! lifted quotas (feature level 10).
//!
//! ```text
//! key    47 | kind 1: topic 0, consumer group 1; quota of a topic 2, group 3, client 4, user 5 | name
//! value  version 8
//! ```

use proto::Timestamp;

use crate::machine::base::{DigestHasher, Schema};
use crate::store::prefix;

/// The numbers are persisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Topic = 0,
    Group = 1,
    TopicQuota = 2,
    GroupQuota = 3,
    ClientQuota = 4,
    UserQuota = 5,
}

#[derive(Debug)]
pub(crate) struct TombstoneSchema;

impl Schema for TombstoneSchema {
    type Key = (Kind, String);
    type Value = u64;

    const PREFIX: u8 = prefix::TOMBSTONE;
    const RECORD: &'static str = "tombstone";

    /// Versions are times.
    fn time(version: &u64) -> Timestamp {
        Timestamp(*version)
    }

    fn key_bytes((kind, name): &Self::Key) -> impl AsRef<[u8]> {
        key(*kind, name)
    }

    fn value_bytes(version: &u64) -> impl AsRef<[u8]> {
        version.to_be_bytes()
    }

    fn parse(key: &[u8], value: &[u8]) -> Result<(Self::Key, u64), &'static str> {
        let subject = parse_key(key).ok_or("key is not readable")?;
        let version = value.try_into().map_err(|_| "value has a wrong length")?;
        Ok((subject, u64::from_be_bytes(version)))
    }

    fn fold(fold: DigestHasher, (kind, name): &Self::Key, version: &u64) -> DigestHasher {
        fold.word(*kind as u64).bytes(name.as_bytes()).word(*version)
    }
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
        [_, 5, name @ ..] => (Kind::UserQuota, name),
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
