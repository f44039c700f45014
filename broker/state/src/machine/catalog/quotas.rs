//! Applies `PutQuota`, and answers queries about quotas.

use std::collections::BTreeMap;

use super::commands::quotas::{PutQuota, Quota, QuotaTarget};
use super::commands::settings::SettingKey;
use super::keys::tombstone::Kind;
use super::{Catalog, keys};
use crate::machine::base::{Core, Outcome, Rejection, level};
use crate::store::{self, Kv};

impl Catalog {
    pub(crate) fn put_quota(&mut self, core: &mut Core, c: PutQuota) -> Outcome {
        if c.quota == Quota::default() {
            self.remove_quota(core, &c.of);
            return Outcome::Done;
        }
        let known = self.quotas.0.contains_key(&c.of);
        if !known && self.quotas.0.len() >= core.limits.quotas as usize {
            return Outcome::Rejected(Rejection::TooManyQuotas { max: core.limits.quotas });
        }
        keys::quota::put(&mut core.batch, &c.of, &c.quota);
        self.quotas.0.insert(c.of, c.quota);
        Outcome::Done
    }

    pub(crate) fn remove_quota(&mut self, core: &mut Core, of: &QuotaTarget) {
        if self.quotas.0.remove(of).is_some() {
            keys::quota::delete(&mut core.batch, of);
        }
        let SettingKey { kind, name } = SettingKey::quota(of);
        self.remove_setting_version(core, kind, name);
    }

    pub(super) fn record_lift(&mut self, core: &mut Core, of: &QuotaTarget, version: u64) {
        if core.level >= level::CATCH_UP {
            let (kind, name) = tombstone_of(of);
            self.tombstones.put(core, kind, name, version);
        }
    }

    /// The version at which a quota was last lifted; 0 if that is not known.
    pub(super) fn lifted_version(&self, of: &QuotaTarget) -> u64 {
        let (kind, name) = tombstone_of(of);
        self.tombstones.version(kind, name)
    }

    /// Whether this broker group lacks a quota, or its lifting, that another one has.
    pub fn lacks_quota(&self, of: &QuotaTarget, quota: Quota, version: u64) -> bool {
        let is_newer = version > self.setting_version(&SettingKey::quota(of));
        if quota == Quota::default() {
            return is_newer && self.quotas.0.contains_key(of);
        }

        // A quota is deleted with its topic or consumer group.
        let deleted = match of {
            QuotaTarget::Topic(topic) => self.tombstones.version(Kind::Topic, topic.as_str()),
            QuotaTarget::Group(group) => self.tombstones.version(Kind::Group, group.as_str()),
            QuotaTarget::Client(_) | QuotaTarget::User(_) => 0,
        };
        is_newer && version > deleted.max(self.lifted_version(of))
    }

    /// The quota that a tombstone stands for, unless it was set again.
    pub fn lifted_quota(&self, kind: Kind, name: &str) -> Option<QuotaTarget> {
        let of = match kind {
            Kind::TopicQuota => QuotaTarget::Topic(name.parse().ok()?),
            Kind::GroupQuota => QuotaTarget::Group(name.parse().ok()?),
            Kind::ClientQuota => QuotaTarget::Client(name.parse().ok()?),
            Kind::UserQuota => QuotaTarget::User(name.to_owned()),
            Kind::Topic | Kind::Group => return None,
        };
        (!self.quotas.0.contains_key(&of)).then_some(of)
    }
}

fn tombstone_of(of: &QuotaTarget) -> (Kind, &str) {
    match of {
        QuotaTarget::Topic(topic) => (Kind::TopicQuota, topic.as_str()),
        QuotaTarget::Group(group) => (Kind::GroupQuota, group.as_str()),
        QuotaTarget::Client(client) => (Kind::ClientQuota, client.as_str()),
        QuotaTarget::User(user) => (Kind::UserQuota, user),
    }
}

/// All quotas that set a limit.
#[derive(Debug, Default)]
pub struct Quotas(pub BTreeMap<QuotaTarget, Quota>);

impl Quotas {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut quotas = BTreeMap::new();
        keys::quota::load(kv, |of, quota| {
            quotas.insert(of, quota);
        })?;
        Ok(Self(quotas))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&QuotaTarget, &Quota)> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::catalog::commands::retention::{PutRetention, Retention};

    #[test]
    fn quotas_are_set_changed_and_lifted() {
        let mut script = Script::new();
        let empty = script.state.digest();
        let of = QuotaTarget::Client("worker".parse().unwrap());
        let put = |messages_per_second| {
            let quota = Quota { messages_per_second, bytes_per_second: 0 };
            Command::PutQuota(PutQuota {
                of: QuotaTarget::Client("worker".parse().unwrap()),
                quota,
            })
        };
        for messages_per_second in [5, 6] {
            assert_eq!(script.execute(put(messages_per_second)), Outcome::Done);
            script = script.restarted();
            assert_eq!(script.state.quota(&of).messages_per_second, messages_per_second);
            assert_eq!(script.state.quotas().count(), 1);
            assert_ne!(script.state.digest(), empty);
        }
        assert_eq!(script.execute(put(0)), Outcome::Done);
        let script = script.restarted();
        assert_eq!(script.state.quotas().count(), 0);
        assert_eq!(script.state.digest(), empty);
    }

    #[test]
    fn how_much_of_a_topic_is_kept_survives_a_restart() {
        let mut script = Script::new();
        let retention = Retention { ms: 60_000, bytes: 1 << 30 };
        let put = Command::PutRetention(PutRetention { topic: topic(), retention });
        let outcome = script.execute(put.clone());
        assert_eq!(outcome, Outcome::Rejected(Rejection::TopicNotFound));
        let mut script = Script::with_queues(1);
        let before = script.state.digest();
        assert_eq!(script.execute(put), Outcome::Done);
        let script = script.restarted();
        assert_eq!(script.state.topic(&topic()).unwrap().retention(), retention);
        assert_ne!(script.state.digest(), before);
    }
}
