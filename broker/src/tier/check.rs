//! Checks that `tier.url` reaches the recorded objects.

use std::sync::atomic::Ordering;

use futures::{StreamExt, stream};
use tokio::time::timeout;

use super::format::Part;
use super::{Tier, TierError, owner};
use crate::machine::tier::ObjectId;
use crate::monitoring::tier::Activity;

/// The objects that a check reads, besides the first and the last of each topic.
const SAMPLE: u64 = 1024;
const CONCURRENT_READS: usize = 32;

impl Tier {
    /// Whether the last check found a store that lacks the objects.
    pub(crate) fn is_wrong_store(&self) -> bool {
        self.is_wrong_store.load(Ordering::Relaxed)
    }

    /// Whether the state records this replica's `tier.url`.
    pub(crate) fn is_recorded_url(&self) -> bool {
        self.state.read().tier.header.url == self.url
    }

    /// Contacts the store only if `tier.url` has changed while objects are recorded.
    pub(crate) async fn check_at_start(&self) -> Result<(), TierError> {
        let (header, time, objects, retired) = {
            let state = self.state.read();
            (
                state.tier.header.clone(),
                state.log_time(),
                state.tier.live_objects(),
                state.tier.retired_objects(),
            )
        };
        if header.url == self.url || objects == 0 {
            return Ok(());
        }
        // After a crash or an absence, the stored state may name objects that were deleted since.
        // The running replica checks again.
        let is_ahead =
            |it: owner::Owner| retired < it.retired || it.url == self.url && time.0 < it.time_ms;
        if let Some(directory) = header.last_directory()
            && self.owner(directory).await.is_ok_and(|it| self.allow_missing || is_ahead(it))
        {
            return Ok(());
        }
        self.check_objects().await
    }

    pub(crate) async fn check_as_follower(&self) {
        // The result is in the metrics.
        let _ = self.check_store(false).await;
    }

    /// Must succeed before anything is written or deleted.
    pub(crate) async fn check_as_leader(&self) -> Result<(), TierError> {
        self.check_store(true).await
    }

    /// Takes one request while the URL is the recorded one and the directory has its `OWNER`.
    async fn check_store(&self, is_leader: bool) -> Result<(), TierError> {
        let header = self.state.read().tier.header.clone();
        let is_owner = is_leader && header.directory.is_some();
        let result = match header.last_directory() {
            Some(directory) => match timeout(owner::INTERVAL, self.owner(directory)).await {
                Err(_) => Err(TierError::timed_out()),
                // A sweep would take the objects that it does not know for orphans.
                Ok(Ok(it))
                    if is_owner && it.uploads > self.state.read().tier.header.next_serial =>
                {
                    Err(self.outdated(directory))
                }
                Ok(Ok(_)) if header.url == self.url || self.allow_missing => Ok(()),
                Ok(Err(error)) if !error.is_damage() => Err(error.into()),
                Ok(_) => self.check_objects().await,
            },
            None => self.check_objects().await,
        };
        self.is_wrong_store.fetch_and(result.is_err(), Ordering::Relaxed);
        self.metrics.report(Activity::Check, result.as_ref().err().map(ToString::to_string));
        result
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
                     If a copy of the store lacks objects for good, set tier.allow_missing"
                ))
            })?;
        }
        Ok(())
    }

    async fn check_object(&self, id: ObjectId) -> Result<(), TierError> {
        let object = self.state.read().tier.live_object(id)?.filter(|it| !it.record.skipped);
        let Some(object) = object else { return Ok(()) };
        let Err(error) = self.get_part(&object, Part::index_of(&object.record)).await else {
            return Ok(());
        };
        self.is_wrong_store.fetch_or(error.is_damage(), Ordering::Relaxed);
        Err(error.into())
    }

    fn sample(&self) -> Vec<ObjectId> {
        let tier = &self.state.read().tier;
        let step = usize::try_from(tier.live_objects().div_ceil(SAMPLE)).unwrap_or(1).max(1);
        let mut sample = Vec::new();
        for (&topic, objects) in &tier.topics {
            // At the recorded URL, a lost object whose messages are still local is uploaded again.
            let mut numbers =
                if tier.header.url == self.url { objects.cold() } else { objects.live() };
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
