//! The `OWNER` object of a directory, which shows that its broker group is running.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use proto::Timestamp;
use raftmq_backup::Store;
use serde::{Deserialize, Serialize};

use super::name::{directory_name, parse_directory};
use super::{Tier, TierError};
use crate::machine::tier::keys::TierHeader;

/// The time between two writes by the leader.
pub(crate) const INTERVAL: Duration = Duration::from_secs(10);
/// A broker group that has not written for this long counts as stopped.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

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
    /// It may delete in the inherited directories.
    #[serde(default)]
    pub(super) adopted: bool,
    /// The objects there that must stay: their numbers, by topic id. Without it, all must.
    #[serde(default)]
    pub(super) reads: Option<BTreeMap<u32, Range<u64>>>,
    /// By topic id: the objects below this number await their deletion.
    #[serde(default)]
    pub(super) dropped: BTreeMap<u32, u64>,
}

impl Owner {
    /// Oldest first.
    pub(super) fn inherited(&self) -> impl Iterator<Item = u64> {
        self.inherited.iter().filter_map(|name| parse_directory(name))
    }
}

pub(super) fn name(directory: u64) -> String {
    format!("{}/OWNER", directory_name(directory))
}

/// Fails as damaged if it is missing or corrupt.
pub(super) async fn read(store: &Store, directory: u64) -> Result<Owner, raftmq_backup::Error> {
    let bytes = store.get(&name(directory)).await?;
    serde_json::from_slice(&bytes)
        .map_err(|error| store.corrupt(&name(directory), error.to_string()))
}

impl Tier {
    pub(super) async fn owner(&self, directory: u64) -> Result<Owner, raftmq_backup::Error> {
        self.counted(read(&self.store, directory).await)
    }

    pub(crate) async fn write_owner(
        &self,
        directory: u64,
        now: Timestamp,
    ) -> Result<(), TierError> {
        let (owner, is_reader) = {
            let tier = &self.state.read().tier;
            let header = &tier.header;
            let is_reader = !header.inherited.is_empty() && header.adopted.is_none();
            let read =
                tier.topics.iter().filter(|(_, topic)| is_reader && !topic.live().is_empty());
            let dropped = tier.topics.iter().filter(|(_, topic)| topic.forgotten < topic.first);
            let owner = Owner {
                time_ms: now.0,
                url: self.url.clone(),
                inherited: header.inherited.iter().copied().map(directory_name).collect(),
                uploads: header.next_serial,
                retired: tier.retired_objects(),
                adopted: header.adopted.is_some(),
                reads: Some(read.map(|(topic, tiered)| (topic.0, tiered.live())).collect()),
                dropped: dropped.map(|(topic, tiered)| (topic.0, tiered.first)).collect(),
            };
            (owner, is_reader)
        };
        let json = serde_json::to_vec(&owner).expect("it has only numbers and strings");
        let result = self.put_marker(&name(directory), json.into()).await;
        self.note_writes(result.is_ok());
        result.map_err(|error| {
            if !is_reader {
                return error;
            }
            TierError(format!(
                "{error}. Until it is written, the broker group that this one was restored from may \
                 delete objects that this one reads"
            ))
        })
    }

    /// Writes a small object that has no messages.
    pub(super) async fn put_marker(&self, name: &str, data: Bytes) -> Result<(), TierError> {
        let store = self.store.clone();
        gateway_core::run_blocking(move || store.create_private()).await?;
        Ok(self.counted(self.store.put_standard(name, data).await)?)
    }

    /// Fails if another running broker group reads an inherited directory, or if the owner of one
    /// has run since the adoption.
    pub(crate) async fn check_sole_user(
        &self,
        header: &TierHeader,
        now: Timestamp,
    ) -> Result<(), TierError> {
        let is_inherited = |name: &String| {
            parse_directory(name).is_some_and(|directory| header.inherited.contains(&directory))
        };
        for name in self.store.directories().await? {
            let Some(directory) =
                parse_directory(&name).filter(|directory| Some(*directory) != header.directory)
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
