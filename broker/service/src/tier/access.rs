//! Whether this replica can use the store, which decides whether it should lead.
//!
//! The leader shows that by reading and writing `OWNER`. A follower reads it too, and tries a write
//! of its own only while the leader's are missing.

use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::Timestamp;
use tokio::time::timeout;

use super::{Tier, TierError, lock, owner};
use crate::monitoring::tier::Activity;

/// The object that a follower writes, and then deletes.
const PROBE: &str = "PROBE";
/// An `OWNER` of this age shows that the leader has missed a write.
const OVERDUE: Duration = owner::INTERVAL.saturating_add(Duration::from_secs(2));

#[derive(Debug, Default)]
pub(super) struct Access {
    /// Since when reads, and writes, have failed.
    reads_fail: Option<Instant>,
    writes_fail: Option<Instant>,
    /// The leader's writes were missing at the last check.
    is_owner_overdue: bool,
    /// At the last check, the store took the leader's writes or this replica's.
    is_confirmed: bool,
}

fn note(failing_since: &mut Option<Instant>, works: bool) {
    *failing_since = (!works).then(|| failing_since.unwrap_or_else(Instant::now));
}

impl Tier {
    /// For how long this replica has failed to read or to write; `None` if it can do both.
    pub fn unusable_for(&self) -> Option<Duration> {
        let access = lock(&self.access);
        access.reads_fail.into_iter().chain(access.writes_fail).min().map(|since| since.elapsed())
    }

    /// Whether this replica, as a follower, has evidence that it could use the store as the leader.
    pub(crate) fn is_usable(&self) -> bool {
        let access = lock(&self.access);
        access.is_confirmed && access.reads_fail.is_none()
    }

    pub(super) fn note_reads(&self, work: bool) {
        note(&mut lock(&self.access).reads_fail, work);
    }

    pub(super) fn note_writes(&self, work: bool) {
        let mut access = lock(&self.access);
        note(&mut access.writes_fail, work);
        access.is_confirmed = work;
    }

    /// The results are in the metrics.
    pub(crate) async fn check_as_follower(&self, now: Timestamp) {
        let Ok(written) = self.check_store(false).await else { return };
        let is_overdue = written.is_none_or(|time| time.plus(OVERDUE) < now);
        let was_overdue = std::mem::replace(&mut lock(&self.access).is_owner_overdue, is_overdue);
        if !is_overdue {
            self.note_writes(true);
            self.metrics.report(Activity::Probe, None);
        } else if was_overdue {
            let error = self.probe().await.err();
            self.metrics.report(Activity::Probe, error.map(|error| error.to_string()));
        } else {
            // A new leader may be about to write it.
            lock(&self.access).is_confirmed = false;
        }
    }

    /// Reads and writes now.
    pub async fn try_store(&self) -> Result<(), TierError> {
        self.check_store(false).await?;
        self.probe().await
    }

    async fn probe(&self) -> Result<(), TierError> {
        let write = async {
            self.put_marker(PROBE, Bytes::from_static(b"probe")).await?;
            // The next probe replaces one that stays.
            let _ = self.store.delete(&[PROBE.to_owned()]).await;
            Ok(())
        };
        let result = timeout(owner::INTERVAL, write).await;
        let result = result.unwrap_or_else(|_| Err(TierError::timed_out()));
        self.note_writes(result.is_ok());
        result
    }
}
