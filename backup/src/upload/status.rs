//! The uploader's progress and failures, for metrics and operators.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::Timestamp;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use crate::error::Error;

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// Minimum time between two warnings about a task that keeps failing.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    Tail,
    Generation,
    Expiry,
}

impl Task {
    fn max_backoff(self) -> Duration {
        match self {
            Task::Tail => Duration::from_secs(2),
            Task::Generation | Task::Expiry => Duration::from_mins(1),
        }
    }
}

/// The state of this process's uploads, over all its terms as the leader.
#[derive(Debug, Default)]
pub struct Status {
    inner: Mutex<Inner>,
    pub(super) flush_requested: Notify,
    pub(super) flushed: Notify,
}

#[derive(Debug, Default)]
pub(super) struct Inner {
    pub(super) latest: Option<Timestamp>,
    pub(super) started: Option<Timestamp>,
    pub(super) uploaded_bytes: u64,
    failures: u64,
    divergence: Option<String>,
    /// By task: the last error, and when one was last logged.
    pub(super) errors: [Option<(String, Instant)>; 3],
}

impl Status {
    /// The latest restore point that is known.
    pub fn latest(&self) -> Option<Timestamp> {
        self.lock().latest
    }

    /// When the backup began; `None` until the store has been read in this term.
    pub fn started(&self) -> Option<Timestamp> {
        self.lock().started
    }

    pub fn uploaded_bytes(&self) -> u64 {
        self.lock().uploaded_bytes
    }

    /// The number of failed attempts.
    pub fn failures(&self) -> u64 {
        self.lock().failures
    }

    /// The failure that is being retried, or else a loss of committed entries.
    pub fn error(&self) -> Option<String> {
        let inner = self.lock();
        inner.errors.iter().flatten().map(|(text, _)| text).chain(&inner.divergence).next().cloned()
    }

    /// Uploads the applied entries now. The caller bounds the wait.
    pub async fn flush(&self) {
        let flushed = self.flushed.notified();
        self.flush_requested.notify_one();
        flushed.await;
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    pub(super) fn set_divergence(&self, error: Option<String>) {
        let mut inner = self.lock();
        if let Some(error) = &error {
            tracing::error!("{error}");
            inner.failures += 1;
        }
        inner.divergence = error;
    }

    /// Records the result of an attempt.
    pub(super) fn record<T>(&self, task: Task, result: Result<T, Error>) -> Option<T> {
        let mut inner = self.lock();
        let warned = inner.errors[task as usize].take().map(|(_, at)| at);
        match &result {
            Ok(_) if warned.is_some() => tracing::info!(?task, "the backup has recovered"),
            Ok(_) => {}
            Err(error) => {
                let warned = warned.filter(|at| at.elapsed() < WARNING_INTERVAL).unwrap_or_else(|| {
                    tracing::warn!(?task, error = %ErrorChain(&error), "the backup failed and is retried; clients are not affected");
                    Instant::now()
                });
                inner.errors[task as usize] = Some((error.to_string(), warned));
                inner.failures += 1;
            }
        }
        result.ok()
    }

    /// Repeats `attempt` until it succeeds.
    pub(super) async fn retry<T, F>(&self, task: Task, attempt: impl Fn() -> F) -> T
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut backoff = FIRST_BACKOFF;
        loop {
            if let Some(value) = self.record(task, attempt().await) {
                return value;
            }
            sleep(backoff).await;
            backoff = task.max_backoff().min(2 * backoff);
        }
    }
}
