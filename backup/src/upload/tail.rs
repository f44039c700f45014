//! Uploads newly committed entries.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures::future::try_join_all;
use proto::clock::millis;
use tokio::time::{Instant, sleep};

use super::{
    session::{Session, Tail},
    status::Task,
};
use crate::{
    error::Error,
    format::{PART_BYTES, chunk_name},
};

/// Chunks read and uploaded at once. This bounds the tail's memory.
const PARALLEL_CHUNKS: u64 = 4;
/// A batch takes as many bytes as the link carries in this time, so that a slow one stores its
/// progress often.
const BATCH_TIME: Duration = Duration::from_secs(8);
/// The bytes of the first batch, and of one after a failure.
const MIN_WINDOW: u64 = 256 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An entry is stamped at most this long before it is in the log.
const STAMP_MARGIN: Duration = Duration::from_millis(100);

/// Where the upload stands after one batch of chunks.
#[derive(PartialEq)]
enum UploadOutcome {
    CaughtUp,
    Behind,
    Purged,
}

impl Session<'_> {
    /// Returns if retention has overtaken the upload.
    pub(super) async fn follow_tail(&self) {
        let mut is_flush = false;
        let window = AtomicU64::new(MIN_WINDOW);
        loop {
            let began = Instant::now();
            match self.status.retry(Task::Tail, || self.upload_batch(&window)).await {
                UploadOutcome::Purged => return,
                UploadOutcome::Behind => continue,
                UploadOutcome::CaughtUp if is_flush => self.status.flushed.notify_waiters(),
                UploadOutcome::CaughtUp => {}
            }
            is_flush = tokio::select! {
                () = self.wait_for_next_batch(began) => false,
                () = self.status.flush_requested.notified() => true,
            };
        }
    }

    async fn wait_for_next_batch(&self, last: Instant) {
        let position = self.tail.borrow().position;
        let size = self.leader.segment_size();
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

    async fn upload_batch(&self, window: &AtomicU64) -> Result<UploadOutcome, Error> {
        let now = self.leader.now();
        let log_end = self.leader.span().end;
        let Tail { mut position, mut end, .. } = *self.tail.borrow();
        let start = position;
        let max_bytes = window.swap(MIN_WINDOW, Relaxed);
        let applied = self.leader.read_entry(self.leader.applied().0).await?;
        let target = applied.map_or(position, |entry| entry.end);
        let mut uploads = Vec::new();
        let chunks = max_bytes.div_ceil(PART_BYTES);
        while position < target && (uploads.len() as u64) < chunks {
            let Some((data, last)) =
                self.leader.read_chunk(position..target, max_bytes / chunks).await?
            else {
                return Ok(UploadOutcome::Purged);
            };
            if data.is_empty() {
                // The followers committed it before this node wrote it.
                sleep(POLL_INTERVAL).await;
                break;
            }
            let range = position..position + data.len() as u64;
            assert!(range.end <= target, "chunk {range:?} ends after the applied log, {target}");
            uploads.push(self.put(chunk_name(&range), data));
            position = range.end;
            end.entry = last.unwrap_or(end.entry);
        }
        let began = Instant::now();
        try_join_all(uploads).await?;
        let bytes = position - start;
        let took = millis(began.elapsed());
        // The time of a small upload is its latency, so only a slow batch shrinks the window.
        let floor = if took > millis(BATCH_TIME) { MIN_WINDOW } else { max_bytes };
        let next_window =
            (bytes * millis(BATCH_TIME) / took.max(1)).clamp(floor, PARALLEL_CHUNKS * PART_BYTES);
        // The next entry may have the same stamp as the last.
        end.time = end.time.max(end.entry.stamp.saturating_sub(1));
        if position >= log_end {
            end.time = end.time.max(now.minus(STAMP_MARGIN).0);
        }
        let is_behind = position < target;
        self.tail.send_replace(Tail { position, end, is_behind });
        // A busy log does not wait for the head's turn: readers also take the chunks beyond it.
        let is_busy = is_behind || bytes >= PART_BYTES;
        if !is_busy || self.next_head.try_lock().is_ok_and(|next| *next <= Instant::now()) {
            self.update_head(|_| {}).await?;
        }
        window.store(next_window, Relaxed);
        Ok(if is_behind { UploadOutcome::Behind } else { UploadOutcome::CaughtUp })
    }
}
