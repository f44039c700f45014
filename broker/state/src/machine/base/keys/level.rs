//! The record of the group's feature level.
//!
//! ```text
//! key    5f
//! value  level 4
//! ```
//! A missing record means level 1.

use crate::store::{self, Batch, Error, Family, Kv, corrupt};

const KEY: [u8; 1] = [store::prefix::LEVEL];
const FIRST: u32 = 1;

pub fn put(batch: &mut Batch, level: u32) {
    batch.put(Family::State, &KEY, &level.to_be_bytes());
}

/// Loads the feature level, and checks that it is at most `supported_level`.
///
/// # Errors
/// `Level` if it is higher. Also fails if the store cannot be read or holds a corrupt record.
pub fn load(kv: &dyn Kv, supported_level: u32) -> Result<u32, Error> {
    let Some(value) = kv.get(Family::State, &KEY)? else { return Ok(FIRST) };
    let invalid = |_| corrupt("level", "value has a wrong length", &KEY);
    let found = u32::from_be_bytes(value.as_slice().try_into().map_err(invalid)?);
    if found > supported_level {
        return Err(Error::Level { found, supported: supported_level });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    #[test]
    fn a_level_survives_and_a_newer_one_is_refused() {
        let kv = Memory::new();
        assert_eq!(load(&kv, 1).unwrap(), 1);
        let mut batch = Batch::default();
        put(&mut batch, 3);
        kv.write(&batch).unwrap();
        assert_eq!(load(&kv, 3).unwrap(), 3);
        let error = load(&kv, 2).unwrap_err();
        assert!(matches!(error, Error::Level { found: 3, supported: 2 }));
        let text = error.to_string();
        assert!(text.contains("level 3") && text.contains("up to 2"), "{text}");
    }

    #[test]
    fn golden() {
        assert_eq!(KEY, [0x5f]);
        assert_eq!(3_u32.to_be_bytes(), [0, 0, 0, 3]);
    }
}
