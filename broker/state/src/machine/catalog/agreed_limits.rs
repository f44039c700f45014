//! The limits that delete messages, as the voters agreed on them. Feature level 10.
//!
//! ```text
//! key    3f
//! value  the command PutAgreedLimits, without its tag
//! ```

use std::collections::BTreeMap;

use super::Catalog;
use crate::machine::base::{Core, Effect, Encoding, Outcome, layout};
use crate::store::{self, Family, Kv, corrupt, prefix};

const KEY: [u8; 1] = [prefix::AGREED_LIMITS];

/// The record, and the command that replaces it. Keys and values are opaque to the state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgreedLimits {
    /// One of the voters. If it is a standby now, the regions have switched since.
    pub voter: u64,
    /// By the key of the setting. Live settings override these values.
    pub limits: BTreeMap<String, AgreedLimit>,
}

layout!(struct AgreedLimits { voter, limits as "key" });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgreedLimit {
    pub value: u64,
    /// Set if the value was inherited from a backup or the other region. The voters cannot lower it
    /// while its live setting still has this version.
    pub inherited_at: Option<u64>,
}

layout!(struct AgreedLimit { value, inherited_at as "inherited" });

impl AgreedLimits {
    pub(super) fn load(kv: &dyn Kv) -> Result<Option<Self>, store::Error> {
        let Some(value) = kv.get(Family::State, &KEY)? else { return Ok(None) };
        let decoded = Self::from_bytes(value.into());
        decoded.map(Some).map_err(|_| corrupt("agreed limits", "value is not readable", &KEY))
    }
}

impl Catalog {
    pub(crate) fn put_agreed_limits(&mut self, core: &mut Core, limits: AgreedLimits) -> Outcome {
        core.batch.put(Family::State, &KEY, &limits.to_bytes());
        self.agreed_limits = Some(limits);
        core.effects.push(Effect::LiveSettingChanged);
        Outcome::Done
    }

    /// Protects the limits from the voters of a new history, whose settings were never in force.
    /// Below feature level 10 there is no record, so this changes nothing.
    pub(crate) fn inherit_limits(&mut self, core: &mut Core) {
        let Some(mut agreed) = self.agreed_limits.take() else { return };
        for (key, limit) in &mut agreed.limits {
            limit.inherited_at = Some(self.live_setting_version(key));
        }
        let _done = self.put_agreed_limits(core, agreed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::Script;
    use crate::machine::apply::table::Command;

    fn agreed() -> AgreedLimits {
        let limits = [
            ("a".to_owned(), AgreedLimit { value: 3, inherited_at: None }),
            ("b".to_owned(), AgreedLimit { value: 4, inherited_at: Some(5) }),
        ];
        AgreedLimits { voter: 2, limits: limits.into() }
    }

    #[test]
    fn golden() {
        let expected = b"\xc0\0\0\0\0\0\0\0\x02\0\x02\
            \0\x01a\0\0\0\0\0\0\0\x03\0\
            \0\x01b\0\0\0\0\0\0\0\x04\x01\0\0\0\0\0\0\0\x05";
        assert_eq!(Command::PutAgreedLimits(agreed()).encode().concat(), expected);
    }

    #[test]
    fn the_record_survives_a_restart() {
        let mut script = Script::new();
        assert_eq!(script.execute(Command::PutAgreedLimits(agreed())), Outcome::Done);
        assert_eq!(script.restarted().state.catalog.agreed_limits, Some(agreed()));
    }
}
