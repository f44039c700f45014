//! The model and random steps for live settings, users, marks and feature levels.

use std::collections::BTreeMap;

use broker_state::machine::{
    Command, Digest, Mark, Outcome, PutLiveSetting, PutUser, Rejection, State,
    base::level::{self, RaiseLevel},
};
use commitlog::position::LogIndex;
use proptest::prelude::*;
use proto::users::{Account, Record};

use crate::model::{ApplyContext, Model};
use crate::replica::Replica;
use crate::steps::{Log, Step};

/// By key: the version, and the value unless it was unset.
pub(crate) type LiveSettings = BTreeMap<String, (u64, Option<String>)>;

const KEYS: [&str; 3] = ["max_delay", "read.mode", "transaction.timeout"];

pub(crate) fn step() -> impl Strategy<Value = Step> {
    let value = prop::option::weighted(0.7, "[a-c]{0,2}");
    let put =
        (prop::sample::select(KEYS.to_vec()), 1..6_u64, value).prop_map(|(key, version, value)| {
            Command::PutLiveSetting(PutLiveSetting { version, key: key.to_owned(), value })
        });
    let raise = Just(Command::RaiseLevel(RaiseLevel { level: level::LEVEL }));
    let user = ("[ab]", 0..6_u64, 0..3_u64, prop::option::of(any::<bool>())).prop_map(
        |(name, base_version, step, disabled)| {
            let account = disabled.map(|disabled| Account { disabled, ..Account::default() });
            let record = Record { name, version: base_version + step, account };
            Command::PutUser(PutUser { record, base_version })
        },
    );
    prop_oneof![4 => put, 3 => user, 4 => Just(Command::Mark(Mark)), 6 => raise]
        .prop_map(Step::Administer)
}

impl Model {
    pub(crate) fn put_user(&mut self, c: &PutUser) -> Result<Outcome, Rejection> {
        let stored = self.users.get(&c.record.name);
        let current = stored.map_or(0, |record| record.version);
        if stored != Some(&c.record) && current > c.base_version {
            return Err(Rejection::StaleVersion { current });
        }
        if c.record.version > current {
            self.users.insert(c.record.name.clone(), c.record.clone());
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn put_live_setting(&mut self, c: &PutLiveSetting) -> Result<Outcome, Rejection> {
        let current = self.live_settings.get(&c.key).map_or(0, |(version, _)| *version);
        if c.version < current {
            return Err(Rejection::StaleVersion { current });
        }
        self.live_settings.insert(c.key.clone(), (c.version, c.value.clone()));
        Ok(Outcome::Done)
    }
}

pub(crate) fn mark(at: ApplyContext) -> Outcome {
    Outcome::Marked { index: at.index() }
}

/// Checks that the state returns the settings that the model has.
pub(crate) fn check(state: &State, model: &Model) {
    let value = |(key, (_, value)): (_, &(u64, Option<String>))| Some((key, value.clone()?));
    let expected: Vec<(&String, String)> = model.live_settings.iter().filter_map(value).collect();
    let found: Vec<(&str, &str)> = state.live_settings().collect();
    assert!(found.iter().copied().eq(expected.iter().map(|(key, value)| (&***key, &**value))));
    assert!(state.users().values().map(|record| &**record).eq(model.users.values()));
    for key in KEYS {
        let expected = model.live_settings.get(key).map_or(0, |(version, _)| *version);
        assert_eq!(state.live_setting_version(key), expected, "{key}");
    }
}

impl Replica<'_> {
    /// The digests that this replica recorded at marks and still has.
    pub(crate) fn marked(&self) -> BTreeMap<LogIndex, Digest> {
        let marks = marks(self.log);
        marks.filter_map(|index| Some((index, self.state().digest_at(index)?))).collect()
    }
}

/// Entries with a mark.
pub(crate) fn marks(log: &Log) -> impl Iterator<Item = LogIndex> {
    log.outcomes.iter().flatten().filter_map(|outcome| match outcome {
        Outcome::Marked { index } => Some(*index),
        _ => None,
    })
}
