//! The log thread: writes accepted appends, syncs them, and runs their callbacks.
//!
//! Queued appends are group-committed: a few writes, one sync, then the callbacks in order. Votes,
//! truncations and purges keep their order in the queue. The first failed write or sync poisons the
//! log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::bug::Bug;
use crate::config::Flush;
use crate::error::Error;
use crate::hard_state::{HardState, HardStateFile, VOTE_LEN};
use crate::header::{SegmentHeader, segment_name};
use crate::job::{Append, Done, Job};
use crate::position::{LogId, LogOffset};
use crate::shared::Shared;
use crate::spares::Active;
use crate::tail::{Op, op_len};
use crate::write_batch::WriteBatch;

/// Idle time after which the synced mark is persisted.
const IDLE_MARK: Duration = Duration::from_secs(1);

/// Slower jobs are logged, since every appender waited for them.
const SLOW: Duration = Duration::from_millis(200);

/// Used only by [`Bug::B02`].
const B02_SYNC_DELAY: Duration = Duration::from_millis(500);

/// Performs the log's writes. [`CommitLog::open`](crate::CommitLog::open) runs it on a thread; a
/// simulation calls [`Writer::step`].
#[derive(Debug)]
pub struct Writer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hard: HardStateFile,
    pub(crate) active: Option<Active>,
    /// Bytes written and awaiting the background sync.
    pub(crate) unsynced_bytes: u64,
    pub(crate) unsynced_since: Option<Instant>,
    /// When the last job started.
    last_job_at: Instant,
    /// The failure to preallocate a spare on a full disk has been logged.
    full_disk_logged: bool,
}

/// A [`Writer`] that runs on demand. Clones share the same writer.
#[derive(Clone, Debug)]
pub struct ManualWriter(Arc<Mutex<Writer>>);

impl ManualWriter {
    pub(crate) fn new(writer: Writer) -> Self {
        Self(Arc::new(Mutex::new(writer)))
    }

    /// Runs all queued jobs, and any background work that is due.
    ///
    /// # Panics
    /// If an earlier call panicked.
    pub fn work(&self) {
        self.0.lock().work();
    }
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>, hard: HardStateFile, active: Option<Active>) -> Self {
        Self {
            shared,
            hard,
            active,
            unsynced_bytes: 0,
            unsynced_since: None,
            last_job_at: Instant::now(),
            full_disk_logged: false,
        }
    }

    /// Runs until the log is closed or dropped.
    pub(crate) fn run(&mut self) {
        self.replenish();
        while self.wait() {
            self.work();
        }
    }

    fn work(&mut self) {
        while self.step() {
            self.warn_if_slow();
        }
        self.run_deferred();
    }

    fn warn_if_slow(&self) {
        let took = self.last_job_at.elapsed();
        if took >= SLOW {
            tracing::warn!(took_ms = took.as_millis(), "slow log disk");
        }
    }

    /// Waits for work; false once the log is closed and its queue is empty.
    fn wait(&self) -> bool {
        let bound = match (self.shared.config.flush, self.unsynced_since) {
            (Flush::Async { max_delay, .. }, Some(since)) => {
                max_delay.saturating_sub(since.elapsed())
            }
            _ => IDLE_MARK,
        };
        let mut inner = self.shared.inner();
        let is_idle = |inner: &mut crate::shared::Inner| inner.queue.is_empty() && !inner.closed;
        self.shared.queued.wait_while_for(&mut inner, is_idle, bound);
        !(inner.closed && inner.queue.is_empty())
    }

    /// Runs deferred work: background syncs, and the synced mark of an idle log.
    fn run_deferred(&mut self) {
        // A failed sync must not be retried: the retry could succeed without syncing the data.
        if self.shared.inner().poisoned.is_some() {
            return;
        }
        let due = match (self.shared.config.flush, self.unsynced_since) {
            (Flush::Async { max_delay, .. }, Some(since)) => since.elapsed() >= max_delay,
            _ => false,
        };
        if due && let Err(error) = self.sync() {
            self.poison(&error);
            return;
        }
        // Not after each append: the mark costs two syncs, and the next append would wait for them.
        let idle = self.last_job_at.elapsed() >= IDLE_MARK;
        let synced = self.shared.inner().synced;
        if idle
            && synced > self.hard.state().synced
            && let Err(error) = self.mark()
        {
            self.poison(&error);
        }
    }

    /// Runs the next queued job; false if there is none.
    pub fn step(&mut self) -> bool {
        let Some(job) = self.shared.inner().queue.pop_front() else { return false };
        self.last_job_at = Instant::now();
        if let Some(cause) = self.shared.inner().poisoned.clone() {
            job.into_done()(Err(Error::poisoned_by(&cause)));
            return true;
        }
        match job {
            Job::Append(first) => self.append(first),
            Job::Truncate { after, done } => {
                let result = self.truncate(after);
                self.shared.inner().truncating = false;
                // An unknown entry is the caller's error, so it does not poison the log.
                match result {
                    Err(error @ Error::UnknownEntry { .. }) => done(Err(error)),
                    result => self.complete(result, done),
                }
            }
            Job::SaveVote { vote, done } => {
                let result = self.save_vote(vote);
                self.complete(result, done);
            }
            Job::Purge { upto, done } => {
                let result = self.purge(upto);
                self.complete(result, done);
            }
            Job::Remove { dead, done } => match self.remove(&dead) {
                // No marker could be created, and its segment is still there.
                Err(Error::DiskFull) => done(Err(Error::DiskFull)),
                result => self.complete(result, done),
            },
            Job::Replace { with, done } => {
                self.replace(&with, done);
            }
            Job::Repair { extent, done } => self.repair(extent, done),
            Job::Close { done } => {
                let result = self.close();
                self.complete(result, done);
            }
        }
        true
    }

    pub(crate) fn complete(&mut self, result: Result<(), Error>, done: Done) {
        if let Err(error) = &result {
            self.poison(error);
        }
        done(result);
    }

    /// Poisons the log: after a failed write or sync, the disk's contents are unknown.
    fn poison(&mut self, error: &Error) {
        self.unsynced_since = None;
        let mut inner = self.shared.inner();
        inner.poisoned.get_or_insert_with(|| error.clone());
        let jobs: Vec<Job> = inner.queue.drain(..).collect();
        drop(inner);
        error.log_stop();
        for job in jobs {
            job.into_done()(Err(Error::poisoned_by(error)));
        }
    }

    // ── appending ────────────────────────────────────────────────────────────────────────────

    /// Writes `first` and the appends queued directly after it.
    fn append(&mut self, first: Append) {
        let group = self.gather(first);
        let mut ops = Vec::new();
        let mut dones = Vec::with_capacity(group.len());
        let mut end = LogOffset(0);
        let mut force = false;
        for append in group {
            self.unsynced_bytes += append.bytes;
            ops.extend(append.ops);
            dones.push(append.done);
            end = append.end;
            force |= append.force;
        }
        let result = self.write(ops, end, force);
        if let Err(error) = &result {
            self.poison(error);
        }
        for done in dones {
            done(result.clone());
        }
        if result.is_ok() {
            self.after_append();
        }
    }

    fn gather(&self, first: Append) -> Vec<Append> {
        let mut bytes = first.bytes;
        let mut group = vec![first];
        let mut inner = self.shared.inner();
        while bytes < self.shared.config.sync_group_bytes {
            match inner.queue.pop_front() {
                Some(Job::Append(next)) => {
                    bytes += next.bytes;
                    group.push(next);
                }
                Some(other) => {
                    inner.queue.push_front(other);
                    break;
                }
                None => break,
            }
        }
        group
    }

    fn write(&mut self, ops: Vec<Op>, end: LogOffset, force: bool) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        let mut group_bytes = 0;
        for op in ops {
            // Recovery relies on at most one group ever being unsynced.
            if group_bytes >= self.shared.config.sync_group_bytes {
                batch.flush(self.active.as_ref())?;
                self.sync_active()?;
                group_bytes = 0;
            }
            group_bytes += op_len(&op);
            match op {
                Op::Segment(header) => {
                    batch = if Bug::B25.is_injected() { WriteBatch::default() } else { batch };
                    batch.flush(self.active.as_ref())?;
                    self.roll(&header)?;
                }
                op => batch.push(op, self.active.as_ref()),
            }
        }
        batch.flush(self.active.as_ref())?;
        {
            let mut inner = self.shared.inner();
            inner.written = end;
            inner.assert_marks();
        }
        let now = match self.shared.config.flush {
            Flush::Sync if Bug::B02.is_injected() => {
                force || self.unsynced_since.is_some_and(|since| since.elapsed() >= B02_SYNC_DELAY)
            }
            Flush::Sync => true,
            Flush::Async { max_bytes, max_delay } => {
                let waits = self.unsynced_since.is_some_and(|since| since.elapsed() >= max_delay);
                force || waits || self.unsynced_bytes >= max_bytes
            }
        };
        if now {
            return self.sync();
        }
        self.unsynced_since.get_or_insert_with(Instant::now);
        Ok(())
    }

    /// Seals the active segment and creates the next one. The old one is synced first, so a segment
    /// that has a successor is always complete.
    fn roll(&mut self, header: &SegmentHeader) -> Result<(), Error> {
        self.sync_active()?;
        let spare = {
            let mut inner = self.shared.inner();
            inner.pending_segments -= 1;
            if let Some(sealed) = self.active.as_ref().and_then(|a| inner.segments.get(&a.base.0)) {
                sealed.set_file(None);
            }
            inner.spares.take()
        };
        let active = spare.promote(&*self.shared.disk, header)?;
        if let Some(segment) = self.shared.inner().segments.get(&header.base.0) {
            segment.set_file(Some(active.file.clone()));
        }
        self.active = Some(active);
        Ok(())
    }

    fn sync_active(&self) -> Result<(), Error> {
        let Some(active) = &self.active else { return Ok(()) };
        let begun = Instant::now();
        let synced = active.file.sync_data();
        {
            let syncs = &mut self.shared.inner().syncs;
            syncs.count += 1;
            syncs.took += begun.elapsed();
        }
        match synced {
            Err(_) if Bug::B22.is_injected() => Ok(()),
            synced => synced.map_err(|e| Error::io("sync", &segment_name(active.base), e)),
        }
    }

    /// Makes everything written durable.
    fn sync(&mut self) -> Result<(), Error> {
        self.sync_active()?;
        self.unsynced_bytes = 0;
        self.unsynced_since = None;
        let mut inner = self.shared.inner();
        inner.synced = inner.written;
        let written = inner.written;
        inner.cache.evict(written);
        Ok(())
    }

    fn after_append(&mut self) {
        self.replenish();
        let synced = self.shared.inner().synced;
        if synced.0.saturating_sub(self.hard.state().synced.0)
            >= self.shared.config.mark_every_bytes
            && let Err(error) = self.mark()
        {
            self.poison(&error);
        }
    }

    /// Preallocates spares. A full disk is not an error yet: appends are rejected only when they do
    /// not fit, and the next attempt finds any freed space.
    fn replenish(&mut self) {
        loop {
            let request = {
                let mut inner = self.shared.inner();
                let wanted = inner.pending_segments + u64::from(self.shared.config.spare_segments);
                if inner.spares.ready() >= wanted || inner.segments.is_empty() {
                    return;
                }
                inner.spares.request()
            };
            match request.allocate() {
                Ok(spare) => {
                    self.full_disk_logged = false;
                    self.shared.inner().spares.put(spare);
                }
                Err(Error::DiskFull) => {
                    if !std::mem::replace(&mut self.full_disk_logged, true) {
                        tracing::warn!("disk is full: cannot preallocate a spare segment");
                    }
                    return;
                }
                Err(error) => {
                    self.poison(&error);
                    return;
                }
            }
        }
    }

    // ── hard state ───────────────────────────────────────────────────────────────────────────

    /// The hard state with the current marks.
    pub(crate) fn current_hard_state(&self) -> HardState {
        let inner = self.shared.inner();
        HardState { synced: inner.synced, committed: inner.committed, ..self.hard.state() }
    }

    fn mark(&mut self) -> Result<(), Error> {
        let state = self.current_hard_state();
        self.hard.save(state)
    }

    fn save_vote(&mut self, vote: [u8; VOTE_LEN]) -> Result<(), Error> {
        // Entries appended before the vote must be durable if the vote is.
        self.sync()?;
        let state = HardState { vote: Some(vote), ..self.current_hard_state() };
        self.hard.save(state)?;
        self.shared.inner().vote = Some(vote);
        Ok(())
    }

    /// Moves the purge point forward to `upto`. No file is removed.
    fn purge(&mut self, upto: LogId) -> Result<(), Error> {
        // The purge point is durable before it allows a segment to be removed: recovery refuses a
        // log that lacks entries after the stored one.
        let state = self.current_hard_state();
        let purged = state.purged.max(Some(upto));
        self.hard.save(HardState { purged, ..state })?;

        let mut inner = self.shared.inner();
        inner.purged = purged;

        let is_past_end = inner.last.map(|id| id.index) < Some(upto.index);
        if is_past_end {
            // The next entry follows `upto`, so it does not continue the cached ones.
            inner.last = Some(upto);
            inner.cache.truncate(LogOffset(0));
        }
        inner.assert_marks();
        Ok(())
    }

    fn close(&mut self) -> Result<(), Error> {
        self.sync()?;
        let state = HardState { clean: true, ..self.current_hard_state() };
        self.hard.save(state)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::config::Config;
    use crate::identity::{GroupId, Identity};
    use crate::log::CommitLog;
    use crate::record::{Kind, Record};
    use crate::sim::{Fault, SimDisk};

    #[test]
    fn a_background_sync_that_failed_is_never_tried_again() {
        let disk = SimDisk::new();
        let flush = Flush::Async { max_bytes: 1 << 20, max_delay: Duration::ZERO };
        let config = Config { flush, ..Config::with_segment_size(8192) };
        let identity = Identity { node_id: 1, group_id: Some(GroupId(1)), boot_id: None };
        let (log, mut writer, _) =
            CommitLog::open_without_thread(config, disk.clone(), identity).unwrap();
        let record = Record::new(LogId::new(1, 0), Kind::Batch, 0, Bytes::from_static(b"body"));
        log.append(vec![record], Box::new(|result| result.unwrap())).unwrap();
        assert!(writer.step());
        assert!(log.state().synced < log.state().written, "left to the background");
        disk.fail_next(Fault::Eio);
        writer.run_deferred();
        let calls = disk.calls();
        writer.run_deferred();
        assert_eq!(disk.calls(), calls, "the disk is left alone");
        assert!(log.state().synced < log.state().written);
        let refused = log.save_vote([1; VOTE_LEN], Box::new(|_| {})).unwrap_err();
        assert!(matches!(refused, Error::Poisoned { .. }), "{refused}");
    }
}
