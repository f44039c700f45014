//! Checks that `tier.url` reaches the recorded objects.

use std::sync::atomic::Ordering;

use futures::{StreamExt, stream};
use proto::Timestamp;
use raft::StoredRegions;
use raftmq_backup::Error;
use tokio::time::timeout;

use super::format::Part;
use super::owner::{self, Owner};
use super::{Tier, TierError};
use crate::machine::tier::ObjectId;
use crate::machine::tier::keys::TierHeader;
use crate::monitoring::tier::Activity;

/// The objects that a check reads, besides the first and the last of each topic.
const SAMPLE: u64 = 1024;
const CONCURRENT_READS: usize = 32;

impl Tier {
    /// Whether the store has denied that it has the objects, and no check has passed since. That may
    /// be an outage, another store, or their loss.
    pub(crate) fn denies_objects(&self) -> bool {
        self.denies_objects.load(Ordering::Relaxed)
    }

    /// Whether the state records this replica's `tier.url`.
    pub(crate) fn is_recorded_url(&self) -> bool {
        self.state.read().tier.header.url == self.url
    }

    fn regions(&self) -> StoredRegions {
        StoredRegions::of(self.state.read().membership())
    }

    /// Whether the store may lack objects. After a failover nothing better exists, until the new
    /// history has recorded its store.
    fn allows_missing(&self, header: &TierHeader) -> bool {
        self.allow_missing || header.directory.is_none() && self.regions().is_promoted
    }

    /// Contacts the store only if `tier.url` has changed while objects are recorded. Each of two
    /// regions may have a store of its own, which is checked while the replica runs.
    pub async fn check_at_start(&self) -> Result<(), TierError> {
        let (header, time, objects, retired) = {
            let state = self.state.read();
            (
                state.tier.header.clone(),
                state.log_time(),
                state.tier.live_objects(),
                state.tier.retired_objects(),
            )
        };
        if header.url == self.url || objects == 0 || self.regions() != StoredRegions::default() {
            return Ok(());
        }
        if self.allow_missing {
            return Ok(self.store.directories().await.map(drop)?);
        }
        // After a crash or an absence, the stored state may name objects that were deleted since.
        // The running replica checks again.
        let is_ahead = |owner: Owner| {
            retired < owner.retired || owner.url == self.url && time.0 < owner.time_ms
        };
        if let Some(directory) = header.last_directory()
            && self.owner(directory).await.is_ok_and(is_ahead)
        {
            return Ok(());
        }
        self.check_objects().await
    }

    /// Must succeed before anything is written or deleted.
    pub(crate) async fn check_as_leader(&self) -> Result<(), TierError> {
        self.check_store(true).await.map(drop)
    }

    /// Returns when this broker group last wrote its `OWNER`.
    pub(super) async fn check_store(
        &self,
        is_leader: bool,
    ) -> Result<Option<Timestamp>, TierError> {
        let header = self.state.read().tier.header.clone();
        let reached = self.reach_objects(&header).await;
        self.note_reads(reached.is_ok());
        self.denies_objects.fetch_and(reached.is_err(), Ordering::Relaxed);
        let result = reached.and_then(|owner| match header.directory.zip(owner) {
            // A sweep would take the objects that it does not know for orphans.
            Some((directory, owner))
                if is_leader && owner.uploads > self.state.read().tier.header.next_serial =>
            {
                Err(self.outdated(directory))
            }
            own => Ok(own.map(|(_, owner)| Timestamp(owner.time_ms))),
        });
        self.metrics.report(Activity::Check, result.as_ref().err().map(ToString::to_string));
        result
    }

    /// Returns the `OWNER` of the latest directory. Takes one request while the URL is the recorded
    /// one and that object can be read.
    async fn reach_objects(&self, header: &TierHeader) -> Result<Option<Owner>, TierError> {
        let Some(directory) = header.last_directory() else { return Ok(None) };
        let read = timeout(owner::INTERVAL, self.owner(directory)).await;
        let is_recorded = header.url == self.url;
        let owner = match read.map_err(|_| TierError::timed_out())? {
            Ok(owner) if is_recorded => return Ok(Some(owner)),
            Ok(owner) => Some(owner),
            Err(error) if denies(&error) => {
                self.denies_objects.store(true, Ordering::Relaxed);
                // An empty store can be listed, and one in an outage cannot.
                self.store.directories().await?;
                // The outage may have ended just now.
                self.owner(directory).await.ok()
            }
            // New uploads need nothing that a predecessor wrote.
            Err(_) if header.directory.is_none() && is_recorded => {
                self.store.directories().await?;
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        };
        if !self.allows_missing(header) {
            self.check_objects().await?;
        }
        Ok(owner)
    }

    fn outdated(&self, directory: u64) -> TierError {
        TierError(format!(
            "this broker group is older than its objects, as after a copy of its disks, so it changes \
             nothing in the store. If the original is gone for good, delete {}",
            self.store.url(&owner::name(directory))
        ))
    }

    /// Reads the indexes of a sample of the objects.
    async fn check_objects(&self) -> Result<(), TierError> {
        let reads = stream::iter(self.sample()).map(|id| self.check_object(id));
        let mut reads = reads.buffer_unordered(CONCURRENT_READS);
        while let Some(result) = reads.next().await {
            result.map_err(|error| {
                let recorded = &self.state.read().tier.header.url;
                TierError(format!(
                    "tier.url does not reach the objects that were stored at {recorded}: {error}. \
                     If the store has lost them for good, set tier.allow_missing"
                ))
            })?;
        }
        Ok(())
    }

    async fn check_object(&self, id: ObjectId) -> Result<(), TierError> {
        let object =
            self.state.read().tier.live_object(id)?.filter(|object| !object.record.skipped);
        let Some(object) = object else { return Ok(()) };
        let Err(error) = self.get_part(&object, Part::index_of(&object.record)).await else {
            return Ok(());
        };
        self.denies_objects.fetch_or(denies(&error), Ordering::Relaxed);
        Err(error.into())
    }

    fn sample(&self) -> Vec<ObjectId> {
        // The copy of a store lacks the newest objects for a while.
        let may_be_copy = self.regions().has_standbys;
        let tier = &self.state.read().tier;
        let step = usize::try_from(tier.live_objects().div_ceil(SAMPLE)).unwrap_or(1).max(1);
        let mut sample = Vec::new();
        for (&topic, objects) in &tier.topics {
            // At the recorded URL, a lost object whose messages are still local is uploaded again.
            let mut numbers = if tier.header.url == self.url || may_be_copy {
                objects.cold()
            } else {
                objects.live()
            };
            let last = numbers.next_back();
            sample.extend(
                last.into_iter()
                    .chain(numbers.step_by(step))
                    .map(|number| ObjectId { topic, number }),
            );
        }
        sample
    }
}

fn denies(error: &Error) -> bool {
    error.is_damage() || matches!(error, Error::Unconfirmed { .. })
}
