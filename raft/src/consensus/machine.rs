//! The adapter that applies committed entries to the state machine, and returns their outcomes.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use bytes::Bytes;
use commitlog::position::LogOffset;
use commitlog::{CommitLog, Spans};
use futures::{FutureExt, Stream, TryStreamExt};
use openraft::alias::{SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::types::{EntryPayload, LogEntry, RaftLogId, Reply, TypeConfig, from_raft, to_raft};
use crate::blocking::run_blocking;
use crate::log::view::{LogView, STALL};
use crate::membership::applied::AppliedMembership;
use crate::proposal::batch;
use crate::replica::fatal::{FatalError, Panicked};
use crate::replica::stats::MaintenanceCounters;
use crate::snapshot::install::{self, Installable, Installed, Target};
use crate::snapshot::store::{SnapshotStore, StoredSnapshot};
use crate::snapshot::{self, Snapshot};
use crate::state_machine::{Applied, Checkpoint, Entry, Payload, Scrub, Sends, StateMachine};
use crate::{ApplyError, Error, membership};

/// A handle of the openraft node.
pub(crate) type RaftNode = openraft::Raft<TypeConfig, Machine>;

/// Maximum bytes applied in one call.
const CHUNK_BYTES: usize = 1 << 20;
/// Maximum entries applied in one call.
const CHUNK_ENTRIES: usize = 1024;
/// Fewer bytes are applied sooner than another thread is woken.
const OFFLOAD_BYTES: usize = 32 << 10;

/// A [`StateMachine`] with its outcome type erased, so that openraft is instantiated once.
trait Apply: Send + Sync + 'static {
    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Reply>, ApplyError>;
    fn applied(&self) -> Applied;
    fn floor(&self) -> LogOffset;
    fn released(&self) -> Spans;
    fn sends(&self) -> Option<Sends>;
    fn checkpoint(&self) -> Checkpoint;
    fn scrub(&self) -> Option<Scrub>;
    fn install(&mut self, from: &Path) -> Result<(), ApplyError>;
}

struct Typed<S>(S);

impl<S: StateMachine> Apply for Typed<S> {
    fn apply(&mut self, entries: Vec<Entry>) -> Result<Vec<Reply>, ApplyError> {
        let expected: Vec<usize> = entries.iter().map(command_count).collect();
        let outcomes = self.0.apply(entries)?;
        let found: Vec<usize> = outcomes.iter().map(Vec::len).collect();
        assert_eq!(expected, found, "one outcome per command");
        Ok(outcomes.into_iter().map(Reply::new).collect())
    }

    fn applied(&self) -> Applied {
        self.0.applied()
    }

    fn floor(&self) -> LogOffset {
        self.0.floor()
    }

    fn released(&self) -> Spans {
        self.0.released()
    }

    fn sends(&self) -> Option<Sends> {
        self.0.sends()
    }

    fn checkpoint(&self) -> Checkpoint {
        self.0.checkpoint()
    }

    fn scrub(&self) -> Option<Scrub> {
        self.0.scrub()
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        self.0.install(from)
    }
}

fn command_count(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Blank | Payload::Membership(_) => 0,
        Payload::Batch(commands) => commands.len(),
    }
}

/// The adapter between openraft and a [`StateMachine`].
pub(crate) struct Machine {
    /// `None` while a snapshot is being installed, or another thread applies.
    state: Option<Box<dyn Apply>>,
    applied: Option<RaftLogId>,
    membership: StoredMembershipOf<TypeConfig>,
    applied_members: Arc<AppliedMembership>,
    log: Arc<LogView>,
    store: Arc<SnapshotStore>,
    target: Arc<CommitLog>,
    failure: FatalError,
    stats: Arc<MaintenanceCounters>,
    runtime: Option<Handle>,
}

/// The dependencies of a [`Machine`].
pub(crate) struct Context {
    pub(crate) view: Arc<LogView>,
    pub(crate) applied_members: Arc<AppliedMembership>,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) log: Arc<CommitLog>,
    pub(crate) failure: FatalError,
    pub(crate) stats: Arc<MaintenanceCounters>,
    /// See [`crate::Runtimes::with_apply`].
    pub(crate) runtime: Option<Handle>,
}

impl Machine {
    /// # Errors
    /// The membership stored by the state machine cannot be decoded.
    pub(crate) fn new<S: StateMachine>(state: S, context: Context) -> Result<Machine, Error> {
        let Context { view: log, applied_members, store, log: target, failure, stats, runtime } =
            context;
        let applied = state.applied();
        if applied.log_id > log.last() {
            return Err(Error::LogBehindState { applied: applied.log_id, last: log.last() });
        }
        let purged = log.watermarks.marks().purged;
        if applied.log_id.map(|id| id.index) < purged {
            return Err(Error::StateBehindLog { applied: applied.log_id, purged });
        }
        let membership = stored_membership(applied.membership, &applied_members)?;
        log.watermarks.attach_machine(applied.log_id.map(|id| id.index));
        log.set_floor(state.floor());
        log.set_released(state.released());
        log.set_sends(state.sends());
        Ok(Machine {
            state: Some(Box::new(Typed(state))),
            applied: applied.log_id.map(to_raft),
            membership,
            applied_members,
            log,
            store,
            target,
            failure,
            stats,
            runtime,
        })
    }

    fn state(&mut self) -> &mut Box<dyn Apply> {
        self.state.as_mut().expect("nothing is asked for while a snapshot is installed")
    }

    /// See [`StateMachine::checkpoint`].
    pub(crate) fn checkpoint(&mut self) -> Checkpoint {
        self.state().checkpoint()
    }

    /// See [`StateMachine::applied`].
    pub(crate) fn applied_position(&mut self) -> Applied {
        self.state().applied()
    }

    /// Copies [`StateMachine::released`] to the log's view. That costs too much for every apply.
    pub(crate) fn publish_released(&mut self) {
        let released = self.state().released();
        self.log.set_released(released);
    }

    /// See [`StateMachine::scrub`].
    pub(crate) fn scrub(&mut self) -> Option<Scrub> {
        self.state().scrub()
    }

    async fn install(&mut self, snapshot: Snapshot) -> Result<(), Error> {
        let started = Instant::now();
        let mut state = self.state.take().expect("one snapshot is installed at a time");
        let store = self.store.clone();
        let log = self.target.clone();
        let path = store.installing();
        let work = move || {
            let installed = match snapshot {
                Snapshot::Received(dir) => {
                    let target = Target { store: &store, log: &log, state: &mut state };
                    Some(install::install(target, &dir)?)
                }
                // The state was lost, or is in memory only; the log has the later entries.
                Snapshot::Stored(stored) => {
                    Apply::install(&mut *state, &stored.state())?;
                    None
                }
            };
            Ok((state, installed))
        };
        let installed = AssertUnwindSafe(run_blocking(work)).catch_unwind().await;
        let installed =
            installed.unwrap_or_else(|panic| Err(ApplyError::new(Panicked::from(&*panic)).into()));
        let (state, installed) = installed.map_err(|source| match source {
            snapshot::Error::Install(error) => Error::Apply(error),
            source => Error::Snapshot { path, source: Box::new(source) },
        })?;
        let applied = Apply::applied(&*state);
        match (installed, applied.log_id) {
            (Some(Installed { last, log_last, log_stamp }), _) => {
                self.log.installed(last, log_last, log_stamp);
                self.stats.snapshot_installed(started.elapsed());
            }
            (None, Some(last)) => {
                let log_last = self.log.last().unwrap_or(last);
                self.log.watermarks.installed(last, log_last);
            }
            (None, None) => {}
        }
        self.log.set_floor(state.floor());
        self.log.set_released(state.released());
        self.applied = applied.log_id.map(to_raft);
        self.membership = stored_membership(applied.membership, &self.applied_members)?;
        self.log.set_sends(state.sends());
        self.state = Some(state);
        self.log.applied.notify_waiters();
        tracing::info!(applied = applied.log_id.map(|id| id.index.0), took = ?started.elapsed(), "snapshot installed");
        Ok(())
    }

    async fn apply_chunk(&mut self, chunk: Chunk) -> Result<(), Error> {
        let Some(last) = chunk.entries.last().map(|entry| entry.log_id) else { return Ok(()) };
        let expected = self.applied.map_or(0, |applied| applied.index() + 1);
        let first = chunk.entries.first().map(|entry| entry.log_id.index.0);
        assert_eq!(first, Some(expected), "entries are applied without a gap");
        // The state machine may persist applied entries at any moment. It must not get ahead of the
        // stored log, or a crash would leave a gap in the log.
        self.log.wait_stored(last.index).await;
        let began = tokio::time::Instant::now();
        let is_large = chunk.bytes >= OFFLOAD_BYTES && chunk.responders.iter().any(Option::is_some);
        let replies = match self.runtime.as_ref().filter(|_| is_large).cloned() {
            Some(runtime) => self.apply_on(&runtime, chunk.entries).await?,
            None => apply_or_fail(&mut **self.state(), chunk.entries)?,
        };
        self.log.apply_took(began.elapsed());
        self.applied = Some(to_raft(last));
        if let Some((membership, highest)) = chunk.membership {
            self.applied_members.apply(membership.membership(), highest);
            self.membership = membership;
        }
        let sends = self.state().sends();
        self.log.set_sends(sends);
        self.log.watermarks.applied(last);
        self.log.applied.notify_waiters();
        let floor = self.state().floor();
        self.log.set_floor(floor);
        for (responder, reply) in chunk.responders.into_iter().zip(replies) {
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn apply_on(
        &mut self,
        runtime: &Handle,
        entries: Vec<Entry>,
    ) -> Result<Vec<Reply>, ApplyError> {
        let mut state = self.state.take().expect("one apply runs at a time");
        let (sender, result) = mpsc::sync_channel(1);
        let (running, ended) = oneshot::channel::<()>();
        runtime.spawn(async move {
            let replies = apply_or_fail(&mut *state, entries);
            // Raft may have stopped.
            let _ = sender.send((state, replies));
            drop(running);
        });
        // A stalled apply blocks this thread too. That stops the heartbeats, so another replica takes over.
        let _stalled = timeout(STALL, ended).await;
        let (state, replies) = result.recv().map_err(ApplyError::new)?;
        self.state = Some(state);
        replies
    }

    async fn apply_stream<Strm>(&mut self, mut entries: Strm) -> Result<(), Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk = Chunk::default();
        let mut highest = self.applied_members.highest();
        while let Some((entry, responder)) =
            entries.try_next().await.map_err(|error| read_failed(&error))?
        {
            chunk.push(entry, responder, &mut highest)?;
            if chunk.is_full() {
                self.apply_chunk(std::mem::take(&mut chunk)).await?;
            }
        }
        self.apply_chunk(chunk).await
    }
}

/// Treats a panic as a fatal error. Otherwise the task would die unnoticed, and proposers would wait
/// forever.
fn apply_or_fail(state: &mut dyn Apply, entries: Vec<Entry>) -> Result<Vec<Reply>, ApplyError> {
    let applied = catch_unwind(AssertUnwindSafe(|| state.apply(entries)));
    applied.unwrap_or_else(|panic| Err(ApplyError::new(Panicked::from(&*panic))))
}

/// Decodes the state machine's stored membership for openraft, and records it in `applied_members`.
fn stored_membership(
    encoded: Option<Bytes>,
    applied_members: &AppliedMembership,
) -> Result<StoredMembershipOf<TypeConfig>, ApplyError> {
    let Some(bytes) = encoded else { return Ok(StoredMembershipOf::<TypeConfig>::default()) };
    let decoded = membership::decode(bytes).map_err(ApplyError::new)?;
    applied_members.apply(&decoded.membership, decoded.highest);
    Ok(StoredMembershipOf::<TypeConfig>::new(decoded.log_id.map(to_raft), decoded.membership))
}

fn read_failed(error: &io::Error) -> Error {
    Error::Consensus { reason: format!("read committed entries: {error}") }
}

/// Entries that go to the state machine in one call.
#[derive(Default)]
struct Chunk {
    entries: Vec<Entry>,
    responders: Vec<Option<ApplyResponder<TypeConfig>>>,
    /// The chunk's last membership, and the highest node id so far: earlier memberships may have
    /// had higher ids.
    membership: Option<(StoredMembershipOf<TypeConfig>, u64)>,
    bytes: usize,
}

impl Chunk {
    fn push(
        &mut self,
        entry: LogEntry,
        responder: Option<ApplyResponder<TypeConfig>>,
        highest: &mut u64,
    ) -> Result<(), Error> {
        let log_id = from_raft(&entry.log_id);
        self.bytes += entry.body_len();
        let payload = match entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Membership(body) => {
                *highest = (*highest).max(membership::highest_of(&body.membership));
                let encoded = membership::encode_stored(log_id, &body.membership, *highest);
                let stored =
                    StoredMembershipOf::<TypeConfig>::new(Some(entry.log_id), body.membership);
                self.membership = Some((stored, *highest));
                Payload::Membership(encoded)
            }
            EntryPayload::Batch(body) => {
                let position = entry.position.expect("committed entries are read from the log");
                let commands = batch::decode(&body.body, position).map_err(ApplyError::new)?;
                Payload::Batch(commands)
            }
        };
        self.entries.push(Entry { log_id, stamp: entry.stamp, payload });
        self.responders.push(responder);
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.bytes >= CHUNK_BYTES || self.entries.len() >= CHUNK_ENTRIES
    }
}

/// Gives openraft the current snapshot, which [`crate::log::purge`] creates. Builds one only if
/// there is none, which happens when a purged log requires one at startup.
pub(crate) struct Builder {
    store: Arc<SnapshotStore>,
    checkpoint: Option<Checkpoint>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, Snapshot>, io::Error> {
        let stored = match (self.store.current(), self.checkpoint.take()) {
            (Some(stored), _) => stored,
            (None, Some(checkpoint)) => {
                let store = self.store.clone();
                run_blocking(move || store.build(checkpoint)).await.map_err(io::Error::other)?
            }
            (None, None) => return Err(io::Error::other("a builder builds once")),
        };
        to_raft_snapshot(stored)
    }
}

fn to_raft_snapshot(
    stored: Arc<StoredSnapshot>,
) -> Result<SnapshotOf<TypeConfig, Snapshot>, io::Error> {
    let meta = stored.manifest.meta().map_err(io::Error::other)?;
    Ok(SnapshotOf::<TypeConfig, Snapshot> { meta, snapshot: Snapshot::Stored(stored) })
}

/// Lets a snapshot be installed into the type-erased state machine.
impl Installable for Box<dyn Apply> {
    fn applied(&self) -> Applied {
        Apply::applied(&**self)
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        Apply::install(&mut **self, from)
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = Builder;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<RaftLogId>, StoredMembershipOf<TypeConfig>), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        self.apply_stream(entries).await.map_err(|error| {
            let text = error.to_string();
            self.failure.report(error);
            io::Error::other(text)
        })
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { store: self.store.clone(), checkpoint: Some(self.checkpoint()) }
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: Snapshot,
    ) -> Result<(), io::Error> {
        self.install(snapshot).await.map_err(|error| {
            let text = error.to_string();
            self.failure.report(error);
            io::Error::other(text)
        })
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, Snapshot>>, io::Error> {
        self.store.current().map(to_raft_snapshot).transpose()
    }
}
