//! Uploads newly committed entries.

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::{session::Session, status::Task};
use crate::{
    error::Error,
    format::{PART_BYTES, chunk_name},
};

/// Chunks read and uploaded at once. This bounds the tail's memory.
const PARALLEL_CHUNKS: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An entry is stamped at most this long before it is in the log.
const STAMP_MARGIN: Duration = Duration::from_millis(100);

#[derive(PartialEq)]
enum Round {
    CaughtUp,
    Behind,
    Purged,
}

impl Session<'_> {
    /// Returns if retention has overtaken the upload.
    pub(super) async fn follow_tail(&self) {
        let mut is_flush = false;
        loop {
            let began = Instant::now();
            match self.status.retry(Task::Tail, || self.upload_round()).await {
                Round::Purged => return,
                Round::Behind => continue,
                Round::CaughtUp if is_flush => self.status.flushed.notify_waiters(),
                Round::CaughtUp => {}
            }
            is_flush = tokio::select! {
                () = self.next_round(began) => false,
                () = self.status.flush_requested.notified() => true,
            };
        }
    }

    async fn next_round(&self, last: Instant) {
        let (position, size) = (*self.position.borrow(), self.leader.segment_size());
        // A sealed segment does not wait, because deleting a topic may purge it at once.
        let due_at =
            (position + PARALLEL_CHUNKS / 2 * PART_BYTES).min((position / size + 1) * size);
        loop {
            sleep(POLL_INTERVAL).await;
            if last.elapsed() >= self.schedule.interval || self.leader.span().end > due_at {
                return;
            }
        }
    }

    async fn upload_round(&self) -> Result<Round, Error> {
        let now = self.leader.now();
        let log_end = self.leader.span().end;
        let (mut position, mut end) = (*self.position.borrow(), self.head.borrow().end);
        let applied = self.leader.read_entry(self.leader.applied().0).await?;
        let target = applied.map_or(position, |entry| entry.end);
        let mut uploads = Vec::new();
        while position < target && (uploads.len() as u64) < PARALLEL_CHUNKS {
            let Some((data, last)) = self.leader.read_chunk(position..target).await? else {
                return Ok(Round::Purged);
            };
            if data.is_empty() {
                // The followers committed it before this node wrote it.
                sleep(POLL_INTERVAL).await;
                break;
            }
            let range = position..position + data.len() as u64;
            uploads.push(self.put(chunk_name(&range), data));
            (position, end.entry) = (range.end, last.unwrap_or(end.entry));
        }
        try_join_all(uploads).await?;
        // The next entry may have the same stamp as the last.
        end.time = end.time.max(end.entry.stamp.saturating_sub(1));
        if position >= log_end {
            end.time = end.time.max(now.minus(STAMP_MARGIN).0);
        }
        self.update_head(|head| head.end = end).await?;
        self.position.send_replace(position);
        Ok(if position < target { Round::Behind } else { Round::CaughtUp })
    }
}
