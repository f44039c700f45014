//! Applies `PutUser`.

use std::{collections::BTreeMap, sync::Arc};

use prost::Message;
use proto::users::Record;

use super::{commands::PutUser, keys};
use crate::machine::base::{Core, DigestHasher, Effect, Outcome, Rejection};
use crate::store::{self, Kv};

impl Users {
    pub(crate) fn put_user(
        &mut self,
        core: &mut Core,
        PutUser { record, base_version }: PutUser,
    ) -> Outcome {
        let stored = self.by_name.get(&record.name);
        let (current, freed) =
            stored.map_or((0, 0), |stored| (stored.version, stored.encoded_len()));
        if current > base_version && stored.is_some_and(|stored| **stored != record) {
            return Outcome::Rejected(Rejection::StaleVersion { current });
        }
        if record.version <= current {
            return Outcome::Done;
        }
        // Only a change that adds bytes is rejected: a user can always be disabled or deleted.
        let bytes = self.bytes - freed + record.encoded_len();
        let is_enabled = record.account.as_ref().is_some_and(|account| !account.disabled);
        if is_enabled && bytes > core.limits.users_bytes.max(self.bytes) {
            return Outcome::Rejected(Rejection::TooManyUsers {
                max_bytes: core.limits.users_bytes,
            });
        }
        keys::put(&mut core.batch, &record);
        self.bytes = bytes;
        self.by_name.insert(record.name.clone(), Arc::new(record));
        core.effects.push(Effect::UsersChanged);
        Outcome::Done
    }
}

#[derive(Debug, Default)]
pub(crate) struct Users {
    pub(crate) by_name: BTreeMap<String, Arc<Record>>,
    /// Total encoded size of all records.
    pub(crate) bytes: usize,
}

impl Users {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let records = keys::load(kv)?;
        let bytes = records.iter().map(Message::encoded_len).sum();
        let by_name = records.into_iter().map(|record| (record.name.clone(), Arc::new(record)));
        Ok(Self { by_name: by_name.collect(), bytes })
    }

    /// Omits the secret keys, because a digest is visible to more users than a key is.
    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.by_name.values().fold(fold, |fold, record| {
            let mut record = Record::clone(record);
            if let Some(account) = &mut record.account {
                account.secret = None;
            }
            fold.bytes(&record.encode_to_vec())
        })
    }
}

#[cfg(test)]
mod tests {
    use proto::limits::ALL_USERS_BYTES;
    use proto::users::{Account, Secret};

    use super::*;
    use crate::{machine::apply::script::Script, machine::apply::table::Command};

    fn put(name: &str, (base_version, version): (u64, u64), key_bytes: Option<usize>) -> Command {
        let secret = |bytes| Some(Secret { key: "k".repeat(bytes) });
        let account =
            key_bytes.map(|bytes| Account { secret: secret(bytes), ..Account::default() });
        Command::PutUser(PutUser {
            record: Record { name: name.into(), version, account },
            base_version,
        })
    }

    #[test]
    fn a_change_to_an_outdated_record_cannot_bring_a_user_back() {
        let mut script = Script::new();
        assert_eq!(script.execute(put("ak", (0, 5), Some(1))), Outcome::Done);
        assert_eq!(script.execute(put("ak", (5, 6), None)), Outcome::Done);
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(script.execute(put("ak", (5, 6), None)), Outcome::Done, "a repeated call");
        let stale = Outcome::Rejected(Rejection::StaleVersion { current: 6 });
        assert_eq!(script.execute(put("ak", (5, 9), Some(2))), stale);
        assert_eq!(script.state.users()["ak"].account, None);
    }

    #[test]
    fn at_the_limit_users_can_be_deleted_but_not_added() {
        let mut script = Script::new();
        assert_eq!(script.execute(put("a", (0, 1), Some(ALL_USERS_BYTES - 100))), Outcome::Done);
        let full = Outcome::Rejected(Rejection::TooManyUsers { max_bytes: ALL_USERS_BYTES });
        assert_eq!(script.execute(put("b", (0, 1), Some(100))), full);
        assert_eq!(script.execute(put("a", (1, 2), None)), Outcome::Done);
        assert_eq!(script.execute(put("b", (0, 1), Some(100))), Outcome::Done);
    }
}
