//! Version records of the settings that several broker groups share.
//!
//! ```text
//! key    44 | kind 1 | name
//! value  version 8
//! ```
//! Kinds: 0 a consumer group's settings; 1 whether it is enabled; 2 to 4 the quota of a topic, a
//! consumer group and a client; 5 a topic's retention; 6 the quota of a user. Written by PutSetting,
//! and deleted with the setting's subject.

use std::ops::ControlFlow;

use crate::machine::catalog::commands::settings::{SettingKey, SettingKind};
use crate::store::{self, Batch, Error, Family, Kv, corrupt};

pub(crate) fn put(batch: &mut Batch, of: &SettingKey, version: u64) {
    batch.put(Family::State, &key(of), &version.to_be_bytes());
}

pub(crate) fn delete(batch: &mut Batch, of: &SettingKey) {
    batch.delete(Family::State, &key(of));
}

/// Visits every version, by kind and name.
///
/// # Errors
/// The store cannot be read or holds a corrupt record.
pub(crate) fn load(kv: &dyn Kv, mut visit: impl FnMut(SettingKey, u64)) -> Result<(), Error> {
    let range = ([store::prefix::SETTING], [store::prefix::SETTING + 1]);
    kv.scan(Family::State, &range.0, &range.1, &mut |key, value| {
        let invalid = |problem| corrupt("setting", problem, key);
        let of = parse_key(key).ok_or_else(|| invalid("key is not readable"))?;
        let version = value.try_into().map_err(|_| invalid("value has a wrong length"))?;
        visit(of, u64::from_be_bytes(version));
        Ok(ControlFlow::Continue(()))
    })
}

fn key(of: &SettingKey) -> Vec<u8> {
    let mut key = vec![store::prefix::SETTING, of.kind as u8];
    key.extend_from_slice(of.name.as_bytes());
    key
}

fn parse_key(key: &[u8]) -> Option<SettingKey> {
    let (kind, name) = key.get(1..)?.split_first()?;
    let name = str::from_utf8(name).ok()?.to_owned();
    Some(SettingKey { kind: SettingKind::from_number(*kind)?, name })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_setting_survives_the_store(kind in 0..SettingKind::ALL.len(), name in "\\PC{0,40}") {
            let of = SettingKey { kind: SettingKind::ALL[kind], name };
            prop_assert_eq!(parse_key(&key(&of)), Some(of));
        }

        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _either_way = parse_key(&bytes);
        }
    }

    #[test]
    fn golden() {
        for (number, kind) in (0..).zip(SettingKind::ALL) {
            let of = SettingKey { kind, name: "audit".into() };
            assert_eq!(key(&of), [&[0x44, number], &b"audit"[..]].concat());
        }
        assert_eq!(SettingKind::from_number(7), None);
    }
}
