//! The age and the failures of the continuous backup.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use proto::Timestamp;
use raft::LogClock;
use raftmq_backup::Status;

#[derive(Debug)]
pub struct BackupMetrics {
    pub status: Status,
    clock: Arc<LogClock>,
    booted: Timestamp,
    leading_since: Mutex<Option<Timestamp>>,
}

impl BackupMetrics {
    pub fn new(clock: Arc<LogClock>) -> Self {
        let status = Status::default();
        let booted = clock.wall();
        BackupMetrics { status, clock, booted, leading_since: Mutex::default() }
    }

    pub fn set_leading(&self, leads: bool) {
        *self.leading_since.lock() = leads.then(|| self.clock.wall());
    }

    /// The time since the latest restore point, or since the backup began if it has none. `None` on
    /// a follower.
    fn age(&self) -> Option<Duration> {
        let elected = (*self.leading_since.lock())?;
        let since = match (self.status.started(), self.status.error()) {
            (Some(started), _) => self.status.latest().unwrap_or(started),
            // The store cannot be read. Elections must not reset the age.
            (None, Some(_)) => self.status.latest().unwrap_or(self.booted),
            (None, None) => elected,
        };
        Some(self.clock.wall().since(since))
    }

    /// Rows of the leader's `brokerStatus`.
    pub(crate) fn entries(&self) -> Vec<(&'static str, String)> {
        let Some(age) = self.age() else { return Vec::new() };
        vec![
            ("backupAgeSeconds", age.as_secs().to_string()),
            ("backupError", self.status.error().unwrap_or_default()),
            ("backupTimestamp", self.status.latest().unwrap_or_default().0.to_string()),
        ]
    }
}

impl Collector for BackupMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        if let Some(age) = self.age() {
            let help = "Time since the latest restore point";
            let mut gauge = encoder.encode_descriptor("backup_age_seconds", help, None, Gauge)?;
            gauge.encode_gauge(&age.as_secs_f64())?;
        }
        for (name, help, value) in [
            (
                "backup_uploaded_bytes",
                "Bytes of log and state uploaded",
                self.status.uploaded_bytes(),
            ),
            ("backup_failures", "Failed attempts of the backup", self.status.failures()),
        ] {
            let mut counter = encoder.encode_descriptor(name, help, None, Counter)?;
            counter.encode_counter::<[(&str, &str); 0], _, u64>(&value, None)?;
        }
        Ok(())
    }
}
