//! Keeps a standby behind a slow link from filling the leader's disk.
//!
//! The log is not purged while its entries or segments are being sent. A voter is worth that wait.
//! A transfer to a standby is ended instead, and continues with a newer snapshot.

use std::sync::Arc;
use std::time::Duration;

use commitlog::CommitLog;
use commitlog::position::{LogIndex, LogOffset};
use tokio::time::sleep;

use crate::log::view::LogView;

/// The dead segments that a transfer may keep.
const MAX_HELD_SEGMENTS: u64 = 2;
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct PurgeDelay {
    pub(super) log: Arc<CommitLog>,
    pub(super) view: Arc<LogView>,
    pub(super) segment_size: u64,
}

impl PurgeDelay {
    /// Whether too much of the log from `offset` on is dead and still there.
    fn is_overdue(&self, offset: LogOffset) -> bool {
        let later = offset..LogOffset(u64::MAX);
        let dead = self.view.dead().within(&later).bytes();
        let allowed = MAX_HELD_SEGMENTS * self.segment_size;
        dead > allowed && dead > allowed + self.log.reader().removed().within(&later).bytes()
    }

    /// Whether the entry at `index` should be purged by now.
    pub(super) fn is_entry_overdue(&self, index: LogIndex) -> bool {
        self.log.reader().approximate_offset(index).is_some_and(|offset| self.is_overdue(offset))
    }

    /// Returns once the log should be purged, at once if that is so now.
    pub(super) async fn log_overdue(&self) {
        while !self.is_overdue(self.log.state().start) {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
