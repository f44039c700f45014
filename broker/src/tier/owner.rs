//! The `OWNER` object of a directory, which shows that its broker group is running.

use std::time::Duration;

use proto::Timestamp;
use serde::{Deserialize, Serialize};

use super::name::{directory_name, parse_directory};
use super::{Tier, TierError};
use crate::machine::tier::keys::TierHeader;

/// The time between two writes by the leader.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// A broker group that has not written for this long counts as stopped.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Owner {
    pub(super) time_ms: u64,
    pub(super) url: String,
    /// The other directories that the broker group reads.
    inherited: Vec<String>,
    /// The number of objects that it has ever recorded.
    pub(super) uploads: u64,
    /// Those of them that were dropped or replaced.
    pub(super) retired: u64,
}

pub(super) fn name(directory: u64) -> String {
    format!("{}/OWNER", directory_name(directory))
}

impl Tier {
    /// Fails as damaged if it is missing or corrupt.
    pub(super) async fn owner(&self, directory: u64) -> Result<Owner, raftmq_backup::Error> {
        let bytes = self.counted(self.store.get(&name(directory)).await)?;
        serde_json::from_slice(&bytes)
            .map_err(|error| self.store.corrupt(&name(directory), error.to_string()))
    }

    pub(crate) async fn write_owner(
        &self,
        directory: u64,
        now: Timestamp,
    ) -> Result<(), TierError> {
        let store = self.store.clone();
        gateway::run_blocking(move || store.create_private()).await?;
        let owner = {
            let tier = &self.state.read().tier;
            Owner {
                time_ms: now.0,
                url: self.url.clone(),
                inherited: tier.header.inherited.iter().copied().map(directory_name).collect(),
                uploads: tier.header.next_serial,
                retired: tier.retired_objects(),
            }
        };
        let json = serde_json::to_vec(&owner).expect("it has only numbers and strings");
        Ok(self.counted(self.store.put_bytes(&name(directory), json.into()).await)?)
    }

    /// Fails if another running broker group reads an inherited directory, or if the owner of one
    /// has run since the adoption.
    pub(crate) async fn check_sole_user(
        &self,
        header: &TierHeader,
        now: Timestamp,
    ) -> Result<(), TierError> {
        let is_inherited =
            |name: &String| parse_directory(name).is_some_and(|it| header.inherited.contains(&it));
        for name in self.store.directories().await? {
            let Some(directory) = parse_directory(&name).filter(|it| Some(*it) != header.directory)
            else {
                continue;
            };
            let owner = match self.owner(directory).await {
                Err(raftmq_backup::Error::Missing { .. }) => continue,
                owner => owner?,
            };
            let time = Timestamp(owner.time_ms);
            let shares = is_inherited(&name) || owner.inherited.iter().any(is_inherited);
            let has_returned = is_inherited(&name) && header.adopted.is_some_and(|at| at < time.0);
            if has_returned || shares && now < time.plus(TIMEOUT) {
                return Err(TierError(format!(
                    "the broker group that owns {} ran {} s ago, and uses the same objects. If it is \
                     obsolete, stop it and run mqadmin adoptTierObjects {} s later",
                    self.store.url(&name),
                    now.since(time).as_secs(),
                    TIMEOUT.as_secs()
                )));
            }
        }
        Ok(())
    }
}
