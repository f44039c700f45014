//! Other broker groups that read this one's objects, such as a drill or the rescue of a topic.
//!
//! A restored broker group announces in its `OWNER` which inherited objects it retains. None of
//! them is deleted until it has been silent for `backup.keep`, or its directory is removed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use proto::Timestamp;

use super::name::{directory_name, parse_directory};
use super::owner::{self, Owner};
use super::{Tier, TierError, lock};
use crate::machine::tier::keys::TierHeader;
use crate::store::TopicId;

/// A broker group that has announced itself.
#[derive(Debug)]
pub(crate) struct Reader {
    /// The URL of its directory.
    pub url: String,
    reads: Option<BTreeMap<u32, Range<u64>>>,
}

impl Reader {
    /// Whether it retains one of these objects of a topic.
    pub(crate) fn needs(&self, topic: TopicId, numbers: &Range<u64>) -> bool {
        let Some(reads) = &self.reads else { return true };
        reads.get(&topic.0).is_some_and(|read| read.start < numbers.end && numbers.start < read.end)
    }
}

/// By directory: the time in an announcement that has run out, and when that was first seen.
pub(super) type Lapsed = BTreeMap<u64, (u64, Instant)>;

impl Tier {
    /// The broker groups that read a directory in which this one deletes. Fails if an announcement
    /// cannot be read, since it may name any object.
    pub(crate) async fn readers(
        &self,
        header: &TierHeader,
        now: Timestamp,
        keep: Duration,
    ) -> Result<Vec<Reader>, TierError> {
        let is_ours = |directory: u64| {
            header.directory == Some(directory) || header.inherited.contains(&directory)
        };
        let deletes_in = |directory: u64| {
            header.directory == Some(directory) || header.adopted.is_some() && is_ours(directory)
        };
        let names = self.store.directories().await?;
        let mut others: Vec<_> = names.iter().filter_map(|name| parse_directory(name)).collect();
        others.retain(|directory| !is_ours(*directory));
        lock(&self.lapsed).retain(|directory, _| others.contains(directory));
        let mut readers = Vec::new();
        for directory in others {
            let owner = match self.owner(directory).await {
                Err(raftmq_backup::Error::Missing { .. }) => continue,
                owner => owner.map_err(|error| {
                    TierError(format!(
                        "{error}. Nothing is deleted, because that broker group may read these \
                         objects; if it is gone, remove its directory"
                    ))
                })?,
            };
            if owner.inherited().any(deletes_in) && !self.has_lapsed(directory, &owner, now, keep) {
                let url = self.store.url(&directory_name(directory));
                readers.push(Reader { url, reads: owner.reads });
            }
        }
        Ok(readers)
    }

    /// After an outage of the store every announcement is old, so its writer first gets the time to
    /// renew it.
    fn has_lapsed(&self, directory: u64, owner: &Owner, now: Timestamp, keep: Duration) -> bool {
        if now < Timestamp(owner.time_ms).plus(keep) {
            return false;
        }
        let mut lapsed = lock(&self.lapsed);
        let first = (owner.time_ms, Instant::now());
        let seen = lapsed.entry(directory).or_insert(first);
        if seen.0 != owner.time_ms {
            *seen = first;
        }
        seen.1.elapsed() >= owner::TIMEOUT
    }
}
