//! The names on which the broker groups disagree, so that the newest settings do not tell all.

use std::collections::BTreeMap;

use proto::admin::LimitedKind;

use crate::{
    admin::session::{
        Session,
        leftovers::{self, Leftover},
    },
    failure::Failure,
};

/// The broker groups that lag, by kind and name.
type Brokers = BTreeMap<(LimitedKind, String), Vec<String>>;

#[derive(Default)]
pub(super) struct Lagging {
    specs: Brokers,
    quotas: Brokers,
    pub(super) leftovers: Vec<Leftover>,
}

impl Lagging {
    pub(super) async fn read(session: &Session) -> Result<Self, Failure> {
        let mut lagging = Self::default();
        for item in leftovers::lagging(session, true).await? {
            lagging.leftovers.extend(Leftover::of(&item));

            let table = if item.is_quota { &mut lagging.quotas } else { &mut lagging.specs };
            table.insert((item.kind(), item.name), item.broker_names);
        }
        Ok(lagging)
    }

    pub(super) fn of_spec(&self, kind: LimitedKind, name: &str) -> &[String] {
        self.specs.get(&(kind, name.to_owned())).map_or(&[], Vec::as_slice)
    }

    pub(super) fn of_quota(&self, kind: LimitedKind, name: &str) -> &[String] {
        self.quotas.get(&(kind, name.to_owned())).map_or(&[], Vec::as_slice)
    }
}
