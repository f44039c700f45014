//! [`CommitLog`]: validates and orders changes, and queues them for the writer.

use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::config::Config;
use crate::disk::{DirLock, Disk};
use crate::error::Error;
use crate::frame::frame_len;
use crate::hard_state::VOTE_LEN;
use crate::identity::Identity;
use crate::job::{Append, Done, Job, Replacement};
use crate::layout::{FRAME_HEADER, SEGMENT_HEADER};
use crate::open::{Opened, Recovered, open};
use crate::pin::Pin;
use crate::position::{LogId, LogIndex};
use crate::reader::Reader;
use crate::record::{Frame, Kind, Record};
use crate::segment::Segment;
use crate::shared::{Inner, Shared, State, SyncStats};
use crate::spares::Spare;
use crate::tail::{Geometry, Op};
use crate::writer::{ManualWriter, Writer};

/// The replicated log of one broker group on one node. It has one owner, which appends in order,
/// and any number of [`Reader`]s.
#[derive(Debug)]
pub struct CommitLog {
    pub(crate) shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Set if the log has no thread.
    manual: Option<ManualWriter>,
    _lock: Box<dyn DirLock>,
}

/// Aborts the process if the log thread panics. Otherwise its callers would wait forever, and a
/// leader would keep claiming leadership.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}

impl CommitLog {
    /// Opens the log on `disk` and starts its thread.
    ///
    /// # Errors
    /// `Locked`, `ForeignGroup`, `ForeignNode`, `NewerVersion`, `SegmentSize` or `Config` if this
    /// node cannot use the directory; `Corrupt`, `Missing` or `HardStateDamaged` on corruption;
    /// `Io`.
    ///
    /// # Panics
    /// If the thread cannot be spawned. A panic on that thread aborts the process.
    pub fn open(
        config: Config,
        disk: impl Disk + 'static,
        identity: Identity,
    ) -> Result<(Self, Recovered), Error> {
        let (log, mut writer, recovered) = Self::open_without_thread(config, disk, identity)?;
        let thread = std::thread::Builder::new()
            .name("log-io".to_owned())
            .spawn(move || {
                let _guard = AbortOnPanic;
                writer.run();
            })
            .expect("the operating system starts a thread");
        *log.thread.lock() = Some(thread);
        Ok((log, recovered))
    }

    /// Opens the log and returns its [`Writer`] for the caller to drive. For simulations, which
    /// allow no background threads.
    ///
    /// # Errors
    /// As [`CommitLog::open`].
    pub fn open_without_thread(
        config: Config,
        disk: impl Disk + 'static,
        identity: Identity,
    ) -> Result<(Self, Writer, Recovered), Error> {
        config.validate()?;
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let lock = disk.lock().map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => Error::Locked,
            _ => Error::io("lock", ".", error),
        })?;
        let Opened { hard, inner, active, mut recovered } = open(&config, &disk, identity)?;
        let group_id = hard.state().group_id;
        let shared = Arc::new(Shared::new(config, group_id, disk, inner));
        let mut writer = Writer::new(shared.clone(), hard, active);
        writer.remove_empty_segment()?;
        recovered.segments = shared.inner().segments.len();
        let log = Self { shared, thread: Mutex::new(None), manual: None, _lock: lock };
        Ok((log, writer, recovered))
    }

    /// Opens the log without a thread. Queued jobs run when [`ManualWriter::work`] is called. For
    /// simulations of entire nodes, which decide when disk I/O completes.
    ///
    /// # Errors
    /// As [`CommitLog::open`].
    pub fn open_manual(
        config: Config,
        disk: impl Disk + 'static,
        identity: Identity,
    ) -> Result<(Self, ManualWriter, Recovered), Error> {
        let (mut log, writer, recovered) = Self::open_without_thread(config, disk, identity)?;
        let manual = ManualWriter::new(writer);
        log.manual = Some(manual.clone());
        Ok((log, manual, recovered))
    }

    /// Runs the queued jobs if the log has no thread. Call it before blocking on a queued job,
    /// which would otherwise never run.
    pub fn before_waiting(&self) {
        if let Some(manual) = &self.manual {
            manual.work();
        }
    }

    /// The log's directory.
    #[must_use]
    pub fn disk(&self) -> &dyn Disk {
        &*self.shared.disk
    }

    /// Appends `records`, which must continue the log. They are readable on return. `done` is
    /// called once they are durable (with [`Flush::Async`](crate::Flush): once they are written),
    /// after the callbacks of all earlier appends.
    ///
    /// # Errors
    /// `NotContiguous`, `TermFell`, `TooLarge`, `BodyDamaged` or `NoGroup` for invalid records;
    /// `DiskFull` if there is no space for another segment; `Poisoned`, `Closed`. Nothing is then
    /// appended, and `done` is never called.
    pub fn append(&self, records: Vec<Record>, done: Done) -> Result<(), Error> {
        let geometry = Geometry {
            group_id: self.shared.group_id.ok_or(Error::NoGroup)?,
            segment_size: self.shared.config.segment_size,
        };
        for record in &records {
            self.check_body(record)?;
        }
        let mut inner = self.shared.inner();
        inner.check_open()?;
        assert!(!inner.truncating, "appends wait for a truncation");
        let append = inner.accept(geometry, records, &self.shared.disk, done)?;
        self.shared.enqueue(inner, Job::Append(append));
        Ok(())
    }

    fn check_body(&self, record: &Record) -> Result<(), Error> {
        let len = record.body.len() as u64;
        let limit = u64::from(self.shared.config.max_body);
        if len > limit {
            return Err(Error::TooLarge { len, limit });
        }
        let found = crc32fast::hash(&record.body);
        if found != record.body_crc {
            let expected = record.body_crc;
            return Err(Error::BodyDamaged { log_id: record.log_id, expected, found });
        }
        Ok(())
    }

    /// Removes every entry after `after`, or all entries for `None`. The truncation is durable when
    /// `done` is called; nothing may be appended until then.
    ///
    /// # Errors
    /// `TruncateCommitted` if committed entries would be removed; `Poisoned`, `Closed`. `done` gets
    /// `UnknownEntry` if `after` is not in the log.
    pub fn truncate_after(&self, after: Option<LogId>, done: Done) -> Result<(), Error> {
        let mut inner = self.shared.inner();
        inner.check_open()?;
        let keeps = after.map(|id| id.index);
        // Purged entries are committed, even if the commit index was not recorded.
        let committed = inner.committed.max(inner.purged.map(|id| id.index));
        if let Some(committed) = committed.filter(|&committed| keeps < Some(committed)) {
            return Err(Error::TruncateCommitted { after, committed });
        }
        inner.truncating = true;
        self.shared.enqueue(inner, Job::Truncate { after, done });
        Ok(())
    }

    /// Saves a vote, in order with the appends around it. It is durable when `done` is called.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn save_vote(&self, vote: [u8; VOTE_LEN], done: Done) -> Result<(), Error> {
        self.queue(Job::SaveVote { vote, done })
    }

    /// Records that consensus no longer needs the entries up to `upto`. They stay readable until
    /// [`CommitLog::remove`] removes their files. Durable when `done` is called.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn purge_to(&self, upto: LogId, done: Done) -> Result<(), Error> {
        self.queue(Job::Purge { upto, done })
    }

    /// Replaces this log with another replica's. The new segments must be staged in the log's
    /// directory under [`incoming_name`](crate::incoming_name) and verified with
    /// [`check_segment`](crate::check_segment). Entries before them and before their last gap count
    /// as purged, and all as committed. Durable when `done` is called; nothing may be appended
    /// until then.
    ///
    /// A crash leaves either the old log or, after the next start, the new one.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`. If the incoming segments are invalid, `done` gets the error and the
    /// log is unchanged.
    pub fn replace(&self, with: Replacement, done: Done) -> Result<(), Error> {
        let mut inner = self.shared.inner();
        inner.check_open()?;
        inner.truncating = true;
        self.shared.enqueue(inner, Job::Replace { with, done });
        Ok(())
    }

    /// Prevents the removal of any segment until the pin releases it, or is dropped.
    #[must_use]
    pub fn pin(&self) -> Pin {
        Pin::new(self.shared.clone())
    }

    pub(crate) fn queue(&self, job: Job) -> Result<(), Error> {
        let inner = self.shared.inner();
        inner.check_open()?;
        self.shared.enqueue(inner, job);
        Ok(())
    }

    /// Records the commit index. It is persisted lazily and never decreases.
    pub fn set_committed(&self, index: LogIndex) {
        let mut inner = self.shared.inner();
        inner.committed = inner.committed.max(Some(index));
    }

    #[must_use]
    pub fn state(&self) -> State {
        self.shared.inner().state()
    }

    /// The bytes of the log from its start to its end, without its gaps.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let inner = self.shared.inner();
        let Some((newest, _)) = inner.segments.last_key_value() else { return 0 };
        let sealed = inner.segments.len() as u64 - 1;
        sealed * self.shared.config.segment_size + (inner.tail.end.0 - newest)
    }

    /// The number and total duration of syncs.
    #[must_use]
    pub fn syncs(&self) -> SyncStats {
        self.shared.inner().syncs
    }

    /// Reserves space so that `frames` frames of `bytes` bytes in total can be appended without
    /// `DiskFull`, wherever segment boundaries fall. The space is not tied to the caller, which
    /// must therefore be the only appender.
    ///
    /// # Errors
    /// `DiskFull`, which changes nothing; `Poisoned`, `Closed`. Any other error is fatal.
    pub fn reserve(&self, bytes: u64, frames: u64) -> Result<(), Error> {
        let mut inner = self.shared.inner();
        inner.check_open()?;
        let config = &self.shared.config;
        let left = inner.tail.end.0.next_multiple_of(config.segment_size) - inner.tail.end.0;
        if bytes <= left {
            return Ok(());
        }
        // Each segment is filled until the next frame does not fit, and no frame is longer than all
        // of them together. Also, two consecutive segments hold more than one segment's capacity.
        let capacity = config.segment_size - SEGMENT_HEADER;
        let longest = frame_len(config.max_body).min(bytes);
        let filled = capacity.saturating_sub(longest).max(1);
        let segments = frames.min(1 + bytes / filled).min(2 * bytes.div_ceil(capacity) - 1);
        let count = inner.pending_segments + segments;
        while inner.spares.ready() < count {
            let request = inner.spares.request();
            // Do not hold the lock during disk I/O.
            drop(inner);
            let allocated = request.allocate();
            inner = self.shared.inner();
            inner.add_spare(allocated)?;
        }
        Ok(())
    }

    /// The error that poisoned the log, if any.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.shared.inner().poisoned.clone()
    }

    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader { shared: self.shared.clone() }
    }

    /// Completes the accepted jobs, marks the log as cleanly closed and stops its thread. Later
    /// operations fail with `Closed`. A second call does nothing.
    ///
    /// # Errors
    /// The error that prevented the last writes from becoming durable.
    pub fn close(&self) -> Result<(), Error> {
        let thread = self.thread.lock().take();
        if thread.is_none() && (self.manual.is_none() || self.shared.inner().closed) {
            return Ok(());
        }
        let (sender, closed) = std::sync::mpsc::channel();
        let queued = self.close_with(Box::new(move |result| {
            // The receiver waits below.
            let _ = sender.send(result);
        }));
        self.before_waiting();
        let result = queued.and_then(|()| closed.recv().unwrap_or(Err(Error::Closed)));
        if let Some(thread) = thread {
            thread.join().expect("the log's thread does not panic");
        }
        result
    }

    /// As [`CommitLog::close`], for a log whose writer the caller drives.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn close_with(&self, done: Done) -> Result<(), Error> {
        let mut inner = self.shared.inner();
        let open = inner.check_open();
        inner.closed = true;
        match open {
            Ok(()) => self.shared.enqueue(inner, Job::Close { done }),
            Err(error) => {
                self.shared.queued.notify_one();
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Without [`CommitLog::close`], the directory is left as if the process had been killed.
impl Drop for CommitLog {
    fn drop(&mut self) {
        self.shared.inner().closed = true;
        self.shared.queued.notify_one();
        // The last owner may be a callback running on the log thread itself.
        let own = std::thread::current().id();
        if let Some(thread) = self.thread.lock().take()
            && thread.thread().id() != own
            && thread.join().is_err()
        {
            tracing::error!("the log's thread panicked");
        }
    }
}

impl Inner {
    /// Allocates spares until `count` are ready. The log thread preallocates them, so this rarely
    /// has work to do.
    fn reserve(&mut self, count: u64) -> Result<(), Error> {
        while self.spares.ready() < count {
            let allocated = self.spares.request().allocate();
            self.add_spare(allocated)?;
        }
        Ok(())
    }

    /// Adds a newly allocated spare. An allocation error other than `DiskFull` poisons the log,
    /// since the disk can no longer be trusted.
    fn add_spare(&mut self, allocated: Result<Spare, Error>) -> Result<(), Error> {
        match allocated {
            Ok(spare) => self.spares.put(spare),
            Err(Error::DiskFull) => return Err(Error::DiskFull),
            Err(error) => {
                error.log_stop();
                self.poisoned.get_or_insert_with(|| error.clone());
                return Err(error);
            }
        }
        Ok(())
    }

    /// Assigns offsets to `records` and makes them readable. Changes nothing on error.
    fn accept(
        &mut self,
        geometry: Geometry,
        records: Vec<Record>,
        disk: &Arc<dyn Disk>,
        done: Done,
    ) -> Result<Append, Error> {
        let mut tail = self.tail;
        let mut last = self.last;
        let mut ops = Vec::with_capacity(records.len());
        let mut offsets = Vec::with_capacity(records.len());
        for record in &records {
            check_order(last, record)?;
            offsets.push(tail.place(geometry, last, record, &mut ops));
            last = Some(record.log_id);
        }
        let rolls = ops.iter().filter(|op| matches!(op, Op::Segment(_))).count() as u64;
        self.reserve(self.pending_segments + rolls)?;
        self.pending_segments += rolls;
        let force = records.iter().any(|record| record.kind == Kind::Membership);
        let bytes = tail.end - self.tail.end;
        for op in &ops {
            if let Op::Segment(header) = op {
                let segment = Segment::growing(disk.clone(), *header, true);
                self.segments.insert(header.base.0, Arc::new(segment));
            }
        }
        for (record, offset) in records.into_iter().zip(offsets) {
            if let Some((_, segment)) = self.segments.range(..=offset.0).next_back() {
                segment.record_offset(record.log_id.index, offset);
            }
            self.cache.push(Frame { record, position: offset + FRAME_HEADER });
        }
        self.tail = tail;
        self.last = last;
        Ok(Append { ops, end: tail.end, bytes, force, done })
    }
}

fn check_order(last: Option<LogId>, record: &Record) -> Result<(), Error> {
    let found = record.log_id;
    let expected = last.map_or(LogIndex(0), |last| last.index.next());
    if found.index != expected {
        return Err(Error::NotContiguous { expected, found: found.index });
    }
    match last {
        Some(last) if found.term < last.term => Err(Error::TermFell { last, found }),
        _ => Ok(()),
    }
}
