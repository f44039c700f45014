//! Uploads generations: the older log that the store lacks, a snapshot's files, then its manifest.

use std::{
    collections::BTreeSet, convert::Infallible, fs::File, os::unix::fs::FileExt, time::Duration,
};

use bytes::Bytes;
use commitlog::{Spans, position::LogOffset};
use futures::TryStreamExt;
use proto::Timestamp;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    holes::Holes,
    replica::Snapshot,
    session::{Session, blocking, failed},
    status::Task,
};
use crate::{
    error::Error,
    format::{Generation, LOG, Manifest, PART_BYTES, STATE, Span, chunk_name, chunk_range},
    read::{backup::read_manifest, verify::checksum},
    store::checksum::TRAILER_BYTES,
};

/// A restore needs disk space for the log that was purged since the last generation. So the next
/// one comes early if that exceeds this fraction of the log, though not more often than this.
const PURGED_FRACTION: u64 = 10;
const MIN_EARLY_INTERVAL: Duration = Duration::from_mins(5);
/// How long an object of a generation leaves the link to a tail that is behind.
const MAX_TAIL_WAIT: Duration = Duration::from_secs(30);

impl Session<'_> {
    pub(super) async fn make_generations(&self) -> Infallible {
        let mut last = Timestamp(self.newest().map_or(0, |generation| generation.time));
        loop {
            while !self.is_due(last).await {
                sleep(self.schedule.interval).await;
            }
            self.status.retry(Task::Generation, || self.upload_generation()).await;
            last = self.leader.now();
            // Not retried before the next generation: the store may forbid deletions.
            self.status.record(Task::Expiry, self.expire().await);
            self.report_divergence().await;
            sleep(self.schedule.interval).await;
        }
    }

    /// The backup's own newest generation.
    fn newest(&self) -> Option<Generation> {
        let head = self.head.borrow();
        head.generations.last().copied().filter(|_| head.bases.is_empty())
    }

    /// The offsets that no later state refers to. A later leader finds at least these, so it never
    /// needs a chunk that this one lets expire.
    async fn unneeded(&self) -> Result<Spans, Error> {
        // Replicas purge independently, so an earlier leader's log may have started later.
        let earlier = self.newest().map_or(0, |generation| generation.log_start);
        let log_start = LogOffset(self.leader.span().start.max(earlier));

        // A snapshot is restored with the segment of its own entry, even if that one is released.
        let applied = self.leader.read_entry(self.leader.applied().0).await?;
        let applied =
            applied.ok_or_else(|| Error::Replica("the applied entry was purged".into()))?;
        let last_byte = applied.end - 1;
        let last_base = LogOffset(last_byte - last_byte % self.leader.segment_size());
        let released = self.leader.released().within(&(LogOffset(0)..last_base));

        Ok(std::iter::once(LogOffset(0)..log_start).chain(released.iter()).collect())
    }

    async fn is_due(&self, last: Timestamp) -> bool {
        let Some(newest) = self.newest().filter(|newest| newest.gap.is_none()) else { return true };
        let age = self.leader.now().since(last);
        if age >= self.schedule.snapshot_interval {
            return true;
        }

        // Notices an emptied bucket, and a store that refuses reads.
        let manifest = read_manifest(&self.store, &newest.manifest_name()).await;
        let is_due = match &manifest {
            Ok(manifest) => age >= MIN_EARLY_INTERVAL && self.is_much_purged_since(manifest),
            Err(error) => error.is_damage(),
        };
        self.status.record(Task::Generation, manifest);
        is_due
    }

    fn is_much_purged_since(&self, manifest: &Manifest) -> bool {
        let removed = self.leader.removed().bytes();
        let purged = removed.saturating_sub(manifest.unneeded().bytes());
        purged > self.leader.span().end.saturating_sub(removed) / PURGED_FRACTION
    }

    async fn upload_generation(&self) -> Result<(), Error> {
        // In this order: what is skipped is unneeded, and the snapshot refers to nothing unneeded.
        self.fill_holes().await?;
        let unneeded = self.unneeded().await?;
        let log_start = unneeded.skip(LogOffset(0)).0;
        let snapshot = self.leader.snapshot().await;
        let snapshot = snapshot.map_err(|error| failed("create a snapshot", &*error))?;
        let described = snapshot.manifest();
        let entry = self.leader.read_entry(described.index).await?;
        let entry =
            entry.ok_or_else(|| Error::Replica("the snapshot's entry was purged".into()))?;
        let time = entry.stamp.max(self.head.borrow().started);
        let generation = Generation { entry, time, log_start, gap: None };
        self.upload_state(&generation, snapshot).await?;

        self.status.flush_requested.notify_one();
        // The sender is `self`.
        drop(self.tail.subscribe().wait_for(|tail| tail.position >= entry.end).await);
        let released = unneeded.iter().filter(|span| span.start.0 > log_start);
        let released = released.map(|span| Span { start: span.start.0, end: span.end.0 }).collect();
        let manifest = Manifest { generation, snapshot: described, released };
        self.store.put_message(&generation.manifest_name(), manifest.kind(), &manifest).await?;
        self.update_head(|head| {
            if !std::mem::take(&mut head.bases).is_empty() {
                head.generations.clear();
            }
            head.generations.pop_if(|newest| newest.entry == entry);
            head.generations.push(generation);
        })
        .await?;
        tracing::info!(index = entry.index, "snapshot backed up");
        Ok(())
    }

    /// Uploads the log before the tail that the store lacks: all of it at first, later lost objects.
    async fn fill_holes(&self) -> Result<(), Error> {
        let mut holes = Holes::new(0..self.tail.borrow().position);
        holes.skip(&self.unneeded().await?);

        let mut objects = self.store.list(LOG);
        while let Some((name, size)) = objects.try_next().await? {
            match chunk_range(&name) {
                Some(range) if size.saturating_sub(TRAILER_BYTES) == range.end - range.start => {
                    holes.fill(range);
                }
                _ => {}
            }
        }
        if let Some(hole) =
            holes.first().filter(|_| self.newest().is_some_and(|newest| newest.gap.is_none()))
        {
            let object = self.store.url(&chunk_name(&hole));
            tracing::warn!(%object, "a part of the backup is missing; uploading it again");
        }
        while let Some(hole) = holes.first() {
            let Some((data, _)) = self.leader.read_chunk(hole.clone(), PART_BYTES).await? else {
                holes.skip(&self.unneeded().await?);
                if holes.first() == Some(hole.clone()) {
                    return Err(Error::Replica(format!("log offset {} was purged", hole.start)));
                }
                continue;
            };
            if data.is_empty() {
                return Err(Error::Replica(format!(
                    "no frame starts at log offset {}",
                    hole.start
                )));
            }
            let range = hole.start..hole.start + data.len() as u64;
            self.put_throttled(chunk_name(&range), data).await?;
            holes.fill(range);
        }
        Ok(())
    }

    /// Uploads the parts of the state files that the store lacks, and releases the snapshot.
    async fn upload_state(
        &self,
        generation: &Generation,
        snapshot: Box<dyn Snapshot>,
    ) -> Result<(), Error> {
        let stored: BTreeSet<_> = self.store.list(STATE).try_collect().await?;
        for file in snapshot.manifest().state {
            let mut missing: Vec<_> = generation.parts(&file).zip(0..).collect();
            missing
                .retain(|((name, len), _)| !stored.contains(&(name.clone(), len + TRAILER_BYTES)));
            if missing.is_empty() {
                continue;
            }
            let path = snapshot.dir().join(&file.name);
            let path = blocking(move || match checksum(&path, file.len) {
                Ok(found) if found == (file.len, file.crc) => Ok(path),
                Ok(_) => Err(Error::Replica(format!("{} is corrupt", path.display()))),
                Err(cause) => Err(Error::File { path, cause }),
            })
            .await?;
            for ((name, len), part) in missing {
                let path = path.clone();
                let read = blocking(move || {
                    let mut data = vec![0; usize::try_from(len).expect("a part is small")];
                    let file = File::open(&path);
                    let read =
                        file.and_then(|file| file.read_exact_at(&mut data, part * PART_BYTES));
                    read.map(|()| Bytes::from(data)).map_err(Error::file(path))
                });
                self.put_throttled(name, read.await?).await?;
            }
        }
        Ok(())
    }

    async fn put_throttled(&self, name: String, data: Bytes) -> Result<(), Error> {
        drop(timeout(MAX_TAIL_WAIT, self.tail.subscribe().wait_for(|tail| !tail.is_behind)).await);
        let share =
            Duration::from_micros(data.len() as u64 * 1_000_000 / self.schedule.rate.max(1));
        let next = Instant::now() + share;
        self.put(name, data).await?;
        sleep_until(next).await;
        Ok(())
    }
}
