//! Applies `PutSetting`: versioned settings, of which the higher version wins.

use std::collections::BTreeMap;

use super::commands::quotas::Quota;
use super::commands::retention::PutRetention;
use super::commands::settings::{PutSetting, Setting, SettingKey, SettingKind};
use super::{Catalog, keys};
use crate::machine::base::{Core, Effect, Outcome, Rejection};
use crate::store::{self, Kv};

impl Catalog {
    /// The version of a setting; 0 if it was never set.
    #[must_use]
    pub(crate) fn setting_version(&self, of: &SettingKey) -> u64 {
        self.settings.0.get(of).copied().unwrap_or(0)
    }

    pub(crate) fn put_setting(&mut self, core: &mut Core, c: PutSetting) -> Outcome {
        let of = c.setting.of();
        let current = self.setting_version(&of);
        let newest = match &c.setting {
            Setting::Quota(put) => current.max(self.lifted_version(&put.of)),
            Setting::Group(_) | Setting::Switch(_) | Setting::Retention(_) => current,
        };
        if c.version < newest {
            return Outcome::Rejected(Rejection::StaleVersion { current: newest });
        }

        // An unlimited quota is not stored, so only a tombstone has its version.
        let mut lifted = false;
        if let Setting::Quota(put) = &c.setting
            && put.quota == Quota::default()
        {
            self.record_lift(core, &put.of, c.version);
            lifted = true;
        }

        let outcome = match c.setting {
            Setting::Group(c) => self.put_group(core, c),
            Setting::Switch(c) => self.switch_group(core, c),
            Setting::Quota(c) => self.put_quota(core, c),
            Setting::Retention(c) => self.put_retention(core, &c),
        };
        if outcome == Outcome::Done && !lifted && c.version > current {
            keys::setting::put(&mut core.batch, &of, c.version);
            self.settings.0.insert(of, c.version);
        }
        outcome
    }

    /// Deletes a setting's version when its subject is deleted.
    pub(crate) fn remove_setting_version(
        &mut self,
        core: &mut Core,
        kind: SettingKind,
        name: String,
    ) {
        let of = SettingKey { kind, name };
        if self.settings.0.remove(&of).is_some() {
            keys::setting::delete(&mut core.batch, &of);
        }
    }

    pub(crate) fn put_retention(&mut self, core: &mut Core, c: &PutRetention) -> Outcome {
        let Some(id) = self.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        self.topics.set_retention(id, c.retention);
        core.effects.push(Effect::TopicChanged { topic: c.topic.clone() });
        keys::topic_metadata::put(&mut core.batch, id, self.topics.get(id).metadata());
        Outcome::Done
    }
}

/// The version of every versioned setting. Bounded by the number of consumer groups, topics and
/// quotas, with at most two each.
#[derive(Debug, Default)]
pub struct SettingVersions(pub BTreeMap<SettingKey, u64>);

impl SettingVersions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut versions = BTreeMap::new();
        keys::setting::load(kv, |of, version| {
            versions.insert(of, version);
        })?;
        Ok(Self(versions))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SettingKey, u64)> {
        self.0.iter().map(|(of, version)| (of, *version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, group, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::level::{self, RaiseLevel};
    use crate::machine::catalog::commands::groups::{
        DeleteGroup, GroupConfig, PutGroup, SwitchGroup,
    };
    use crate::machine::catalog::commands::quotas::{PutQuota, QuotaTarget};
    use crate::machine::catalog::commands::retention::{PutRetention, Retention};
    use crate::machine::catalog::commands::topics::DeleteTopic;

    fn put(version: u64, setting: Setting) -> Command {
        Command::PutSetting(PutSetting { version, setting })
    }

    fn attempts(max_attempts: u32) -> Setting {
        let config = GroupConfig { max_attempts, ..GroupConfig::default() };
        Setting::Group(PutGroup { group: group(), config })
    }

    fn quota(messages_per_second: u64) -> Setting {
        let of = QuotaTarget::Group(group());
        let quota = Quota { messages_per_second, bytes_per_second: 0 };
        Setting::Quota(PutQuota { of, quota })
    }

    fn stale(current: u64) -> Outcome {
        Outcome::Rejected(Rejection::StaleVersion { current })
    }

    #[test]
    fn the_higher_version_wins_whenever_it_comes() {
        let mut script = Script::new();
        assert_eq!(script.execute(put(7, attempts(3))), Outcome::Done);
        assert_eq!(script.execute(put(6, attempts(9))), stale(7));
        assert_eq!(script.execute(put(7, attempts(3))), Outcome::Done, "a repeated call");
        let mut script = script.restarted();
        assert_eq!(script.execute(put(5, attempts(9))), stale(7));
        assert_eq!(script.state.group(&group()).unwrap().max_attempts, 3);
        assert_eq!(script.execute(put(8, attempts(4))), Outcome::Done);
        assert_eq!(script.state.group(&group()).unwrap().max_attempts, 4);
    }

    #[test]
    fn each_setting_has_a_version_of_its_own() {
        let mut script = Script::with_queues(1);
        let switch = Setting::Switch(SwitchGroup { group: group(), enabled: false });
        let retention = Retention { ms: 5, bytes: 0 };
        let retention = Setting::Retention(PutRetention { topic: topic(), retention });
        let before = script.state.digest();
        for (version, setting) in [(9, attempts(3)), (3, switch), (2, quota(5)), (1, retention)] {
            let of = setting.of();
            assert_eq!(script.execute(put(version, setting)), Outcome::Done);
            assert_eq!(script.state.setting_version(&of), version);
        }
        assert_ne!(script.state.digest(), before);
        let digest = script.state.digest();
        assert_eq!(script.restarted().state.digest(), digest);
    }

    #[test]
    fn a_lifted_quota_does_not_come_back_with_an_older_version() {
        let mut script = Script::new();
        script.execute(Command::RaiseLevel(RaiseLevel { level: level::CATCH_UP }));
        script.execute(put(5, quota(100)));
        script.execute(put(7, quota(0)));

        let mut script = script.restarted();
        let of = QuotaTarget::Group(group());
        let limited = Quota { messages_per_second: 1, bytes_per_second: 0 };
        let lacks = |version| script.state.catalog.lacks_quota(&of, limited, version);
        assert_eq!([5, 7, 8].map(lacks), [false, false, true]);
        assert_eq!(script.execute(put(5, quota(100))), stale(7));
        assert_eq!(script.execute(put(8, quota(100))), Outcome::Done);
    }

    #[test]
    fn versions_go_with_what_they_are_about() {
        let mut script = Script::with_queues(1);
        script.execute(put(9, attempts(3)));
        script.execute(put(9, quota(5)));
        script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
        script.execute(put(1, attempts(2)));
        assert_eq!(script.state.group(&group()).unwrap().max_attempts, 2);
        script.execute(put(9, quota(5)));
        script.execute(put(10, quota(0)));
        let retention = Retention { ms: 5, bytes: 0 };
        let retention = || Setting::Retention(PutRetention { topic: topic(), retention });
        script.execute(put(9, retention()));
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
        let gone = script.execute(put(9, retention()));
        assert_eq!(gone, Outcome::Rejected(Rejection::TopicNotFound));
        let kept: Vec<_> = script.restarted().state.catalog.settings.0.into_keys().collect();
        assert_eq!(kept, [attempts(2).of()]);
    }
}
