//! An alarm that wakes a sleeping task early when an earlier due time appears.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proto::Timestamp;
use tokio::{sync::Notify, time::timeout};

/// Maximum sleep, because a sleep does not notice when the wall clock is set.
const MAX_SLEEP: Duration = Duration::from_secs(60);

/// An alarm for one sleeping task, which any number of others may wake.
#[derive(Debug, Default)]
pub struct Alarm {
    /// An earlier due time wakes the task. 0 while no task sleeps.
    until: AtomicU64,
    rung: Notify,
}

impl Alarm {
    /// Makes every due time wake the task. Call it before reading the next due time.
    pub fn arm(&self) {
        self.until.store(u64::MAX, Ordering::SeqCst);
    }

    /// Reports a due time, and wakes the task if it would sleep past it.
    pub fn due(&self, at: Timestamp) {
        if at.0 < self.until.load(Ordering::SeqCst) {
            self.rung.notify_one();
        }
    }

    /// Wakes the task unconditionally.
    pub fn ring(&self) {
        self.rung.notify_one();
    }

    /// Sleeps until woken, or until the log time `until` if there is one.
    pub async fn sleep(&self, until: Option<Timestamp>, now: Timestamp) {
        let Some(until) = until else { return self.rung.notified().await };
        self.until.store(until.0, Ordering::SeqCst);
        let left = until.since(now).min(MAX_SLEEP);
        // Woken or timed out: the caller checks again either way.
        let _ = timeout(left, self.rung.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn only_what_is_due_earlier_wakes_the_sleeper() {
        let alarm = Alarm::default();
        let now = Timestamp(1000);
        let soon = now.plus(2 * SOON);
        alarm.due(Timestamp(1));
        alarm.arm();
        assert!(timeout(SOON, alarm.sleep(Some(soon), now)).await.is_err(), "nobody slept");
        alarm.due(soon);
        assert!(timeout(SOON, alarm.sleep(Some(soon), now)).await.is_err(), "not earlier");
        alarm.due(Timestamp(soon.0 - 1));
        alarm.sleep(Some(soon), now).await;
        alarm.arm();
        alarm.due(soon);
        alarm.sleep(None, now).await;
    }
}
