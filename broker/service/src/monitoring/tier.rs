//! The traffic, the lag and the problems of tiered storage.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::{Mutex, MutexGuard};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::{MetricType, counter::Counter};

/// The activities that can fail, most fundamental first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    Check,
    Open,
    /// A follower's write, while the leader's are missing.
    Probe,
    Read,
    Upload,
    Offload,
    Delete,
    Sweep,
}

impl Activity {
    pub(crate) fn is_of_followers(self) -> bool {
        matches!(self, Self::Check | Self::Probe | Self::Read)
    }
}

#[derive(Debug, Default)]
pub struct TierMetrics {
    pub(crate) uploaded_bytes: Counter,
    pub(crate) fetched_bytes: Counter,
    pub(crate) verified_bytes: Counter,
    pub(crate) requests: Counter,
    pub(crate) failures: Counter,
    pub(crate) read_timeouts: Counter,
    status: Mutex<TierStatus>,
}

#[derive(Debug, Default)]
pub(crate) struct TierStatus {
    /// The last error of each activity that has not succeeded since.
    pub(crate) problems: BTreeMap<Activity, String>,
    pub(crate) cache_bytes: u64,
    pub(crate) damaged_objects: u64,
    /// The directories of the broker groups for which dropped objects are kept.
    pub(crate) readers: Vec<String>,
    /// `None` on a follower.
    pub(crate) totals: Option<TierTotals>,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct TierTotals {
    pub(crate) lag_seconds: u64,
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
    pub(crate) dropped_objects: u64,
}

impl TierMetrics {
    pub(crate) fn status(&self) -> MutexGuard<'_, TierStatus> {
        self.status.lock()
    }

    /// Records the result of an activity, and logs when it begins or ceases to fail.
    pub(crate) fn report(&self, activity: Activity, error: Option<String>) {
        let problems = &mut self.status().problems;
        match (problems.remove(&activity), &error) {
            (None, Some(error)) => {
                tracing::warn!(?activity, error, "tiered storage failed; will retry");
            }
            (Some(_), None) => tracing::info!(?activity, "tiered storage works again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        problems.extend(error.map(|error| (activity, error)));
    }

    /// A failed check explains all other errors; otherwise each is listed.
    pub(crate) fn problem(&self) -> String {
        let problems = &self.status().problems;
        let mut all: Vec<&str> = problems.values().map(String::as_str).collect();
        all.dedup();
        problems.get(&Activity::Check).cloned().unwrap_or_else(|| all.join("; "))
    }

    /// Rows of `brokerStatus`.
    pub(crate) fn entries(&self) -> Vec<(&'static str, String)> {
        let mut rows = vec![("tierError", self.problem())];
        let status = self.status();
        rows.push(("tierDamagedObjects", status.damaged_objects.to_string()));
        rows.extend(
            status.totals.map(|totals| ("tierUploadLagSeconds", totals.lag_seconds.to_string())),
        );
        rows
    }
}

impl Collector for TierMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, counter) in [
            ("tier_uploaded_bytes", "Bytes of objects uploaded", &self.uploaded_bytes),
            ("tier_fetched_bytes", "Bytes fetched for readers", &self.fetched_bytes),
            ("tier_verified_bytes", "Bytes fetched to verify objects", &self.verified_bytes),
            ("tier_requests", "Reads and writes sent to the store", &self.requests),
            ("tier_failures", "Reads and writes that failed", &self.failures),
            (
                "tier_read_timeouts",
                "Waits of clients for the store that timed out",
                &self.read_timeouts,
            ),
        ] {
            counter.encode(encoder.encode_descriptor(name, help, None, MetricType::Counter)?)?;
        }
        let status = self.status();
        let of_node = [
            ("tier_cache_bytes", "Memory of the read cache", status.cache_bytes),
            ("tier_damaged_objects", "Missing or corrupt objects", status.damaged_objects),
            ("tier_healthy", "Whether the store works", status.problems.is_empty().into()),
        ];
        let of_leader = status.totals.into_iter().flat_map(|totals| {
            [
                ("tier_upload_lag_seconds", "How long an upload is overdue", totals.lag_seconds),
                ("tier_objects", "Objects with retained messages", totals.objects),
                ("tier_bytes", "Size of the objects with retained messages", totals.bytes),
                ("tier_dropped_objects", "Objects that await deletion", totals.dropped_objects),
            ]
        });
        for (name, help, value) in of_node.into_iter().chain(of_leader) {
            let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            gauge.encode_gauge(&i64::try_from(value).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }
}
