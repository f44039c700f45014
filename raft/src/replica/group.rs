//! The public handle of one replica of a broker group.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commitlog::Checksum;
use commitlog::position::{LogIndex, LogOffset};
use parking_lot::Mutex;
use proto::ErrorChain;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::members;
use super::open::{Opened, open};
use super::services::Services;
use super::serving::serve;
use super::shared::Shared;
use super::stats::MaintenanceStats;
use crate::backup::{Backup, BackupError, BackupOptions, BackupTarget};
use crate::bootstrap::adoption::Adoption;
use crate::bootstrap::identity::Identity;
use crate::bootstrap::mode::BootstrapMode;
use crate::clock::LogClock;
use crate::config::SNAPSHOT_RATE_MIN;
use crate::leadership::transfer::TransferError;
use crate::log::purge::create_snapshot;
use crate::membership::members_file;
use crate::network::watchers::Watchers;
use crate::proposal::Proposals;
use crate::read::barrier::{NotConfirmed, ReadTicket};
use crate::runtimes::{Runtimes, run_on};
use crate::snapshot::send::PinnedFiles;
use crate::{
    Batching, Change, ChangeError, ChangeOutcome, Config, DiskSpace, DrainError, Error, Member,
    NodeId, ProposeError, Reader, Replication, Role, SnapshotFiles, StateMachine, Status,
};

/// Bytes per read of a segment.
const SEGMENT_CHUNK: u64 = 1 << 20;
/// Interval at which a backup checks whether its target entry is applied.
const APPLIED_POLL: Duration = Duration::from_millis(20);
/// Older disk reports are ignored; a node reports every second.
const MAX_DISK_REPORT_AGE: Duration = Duration::from_secs(10);
/// How long a shutdown waits for peer connections to close.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A running replica. Clones share it, and it stops when the last one is dropped; call
/// [`Group::shutdown`] to stop it gracefully. `O` is the outcome of a proposal, see
/// [`StateMachine::Outcome`].
pub struct Group<O> {
    inner: Arc<Inner>,
    outcome: PhantomData<fn() -> O>,
}

impl<O> Clone for Group<O> {
    fn clone(&self) -> Self {
        Group { inner: self.inner.clone(), outcome: PhantomData }
    }
}

impl<O> std::fmt::Debug for Group<O> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("node", &self.inner.shared.local.node).finish_non_exhaustive()
    }
}

struct Inner {
    shared: Shared,
    proposals: Arc<Proposals>,
    /// Aborted when this is dropped.
    tasks: Mutex<JoinSet<()>>,
}

impl<O: Send + 'static> Group<O> {
    /// Starts a replica. Returns once the node has replayed its log and opened its Raft port. A
    /// node without data then bootstraps in the background, as [`Group::status`] shows.
    ///
    /// # Errors
    /// The configuration, the data directory or the port cannot be used. Later failures are
    /// reported by [`Group::failed`].
    pub async fn start<S: StateMachine<Outcome = O>>(
        config: Config,
        state_machine: S,
    ) -> Result<Group<O>, Error> {
        Group::launch(config, state_machine, Runtimes::current(), Handle::current()).await
    }

    /// Like [`Group::start`], on threads that the caller's other work cannot delay.
    ///
    /// # Errors
    /// As [`Group::start`].
    pub async fn start_on<S: StateMachine<Outcome = O>>(
        runtimes: Runtimes,
        config: Config,
        state_machine: S,
    ) -> Result<Group<O>, Error> {
        let control = runtimes.control.clone();
        run_on(
            &control,
            Box::pin(Group::launch(config, state_machine, runtimes, Handle::current())),
        )
        .await
    }

    async fn launch<S: StateMachine<Outcome = O>>(
        config: Config,
        state_machine: S,
        runtimes: Runtimes,
        callers: Handle,
    ) -> Result<Group<O>, Error> {
        let addr = config.validate()?.to_owned();
        std::fs::create_dir_all(&config.data_dir).map_err(|source| Error::Io {
            action: "create",
            path: config.data_dir.clone(),
            source,
        })?;
        let identity = Identity::load(&config)?;
        let joined = identity.as_ref().is_some_and(|identity| identity.joined);
        let listening = config.platform.listen(&addr).await;
        let port = listening.map_err(|source| Error::Listen { addr: addr.clone(), source })?;
        let shared =
            Shared::new(config, identity.map(|identity| identity.group), runtimes, callers);
        let proposals = Arc::new(Proposals::new(shared.config.limits.clone()));
        let inner = Arc::new(Inner {
            shared: shared.clone(),
            proposals: proposals.clone(),
            tasks: Mutex::new(JoinSet::new()),
        });
        let adoption = Arc::new(Adoption::new(
            shared.local.clone(),
            shared.config.data_dir.clone(),
            shared.failure.clone(),
        ));
        // A node with data replays it before it serves or contacts peers.
        let opened = match shared.local.group.get() {
            Some(&group) => Ok(open(&shared, group, state_machine).await?),
            None => Err(state_machine),
        };
        inner.spawn(serve(&shared, port, adoption.clone()));
        inner.watch_peers();
        inner.spawn(members_file::persist(
            shared.local.applied_members.clone(),
            shared.config.data_dir.clone(),
        ));
        let mode = BootstrapMode::of(&inner.shared, adoption, joined);
        inner.spawn(run_replica(shared, proposals, mode, opened));
        Ok(Group { inner, outcome: PhantomData })
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.inner.shared
    }

    /// Replicates one command, given as parts to concatenate, and returns its outcome.
    ///
    /// # Errors
    /// See [`ProposeError`], whose variants state whether the command may have been applied. After
    /// `deadline` the error is `Overloaded` if the command was not yet proposed, otherwise
    /// `Unknown`.
    pub async fn propose(&self, parts: Vec<Bytes>, deadline: Instant) -> Result<O, ProposeError> {
        self.propose_as(parts, Batching::Immediate, deadline).await
    }

    /// Like [`Group::propose`], for a command whose entry may linger for others.
    ///
    /// # Errors
    /// As [`Group::propose`].
    pub async fn propose_as(
        &self,
        parts: Vec<Bytes>,
        batching: Batching,
        deadline: Instant,
    ) -> Result<O, ProposeError> {
        self.inner.check_leader()?;
        let outcome = self.inner.proposals.propose(parts, batching, deadline.into()).await?;
        Ok(*outcome.downcast().expect("a group has one state machine"))
    }

    /// Whether the last committed entry had enough sends for a linger, in it or behind it.
    pub fn has_many_sends(&self) -> bool {
        self.inner.proposals.has_many_sends()
    }

    /// Runs `proposals`. The commands that it proposes in one poll can share an entry, whereas an
    /// idle group otherwise sends the first one alone.
    pub async fn together<T>(&self, proposals: impl Future<Output = T>) -> T {
        let mut proposals = std::pin::pin!(proposals);
        std::future::poll_fn(|cx| self.inner.proposals.together(|| proposals.as_mut().poll(cx)))
            .await
    }

    /// For callers that batch commands themselves: how many uncommitted entries a small one may
    /// follow, and after what time. `None` if the quorum is so near that it waits for them.
    pub fn pipeline(&self) -> Option<(usize, Duration)> {
        self.inner.proposals.pipeline()
    }

    /// Returns once every entry committed before the call is applied here, and a quorum has
    /// confirmed this node's leadership during the call.
    ///
    /// # Errors
    /// `NotLeader`: another node leads, or a quorum did not confirm before `deadline`. `Stopped`.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ProposeError> {
        self.confirm_read(self.read_ticket(), deadline).await
    }

    /// Marks the arrival of a read, for [`Group::confirm_read`]. Sends nothing.
    pub fn read_ticket(&self) -> ReadTicket {
        let shared = &self.inner.shared;
        match shared.barrier.get() {
            Some(barrier) => barrier.ticket(),
            None => ReadTicket { sequence: shared.acks.next_sequence(), committed: None },
        }
    }

    /// Returns once every entry committed before `ticket` was taken is applied here, and a quorum
    /// has confirmed this node's leadership since then. Returns at once if that is already so:
    /// appends and heartbeats confirm leadership too. State read after the call is linearizable.
    ///
    /// # Errors
    /// As [`Group::read_barrier`].
    pub async fn confirm_read(
        &self,
        ticket: ReadTicket,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        self.inner.check_leader()?;
        let barrier = self.inner.shared.barrier.get();
        let barrier = barrier.ok_or(ProposeError::NotLeader { leader: None })?;
        match barrier.confirm(ticket, deadline.into()).await {
            Ok(()) => Ok(()),
            Err(NotConfirmed) => {
                self.inner.check_leader().and(Err(ProposeError::NotLeader { leader: None }))
            }
        }
    }

    /// Returns once the entry at `index` is applied here. The caller bounds the wait.
    pub async fn applied(&self, index: LogIndex) {
        loop {
            let Some(barrier) = self.inner.shared.barrier.get() else {
                tokio::time::sleep(APPLIED_POLL).await;
                continue;
            };
            let changed = barrier.log.applied.notified();
            if barrier.log.watermarks.marks().applied >= Some(index) {
                return;
            }
            changed.await;
        }
    }

    /// This node's role. It becomes `Leader` only once all entries of earlier terms are applied.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.inner.shared.role.subscribe()
    }

    /// Whether this node is in contact with a quorum, and which members are down.
    pub fn health(&self) -> watch::Receiver<crate::Health> {
        self.inner.shared.health.subscribe()
    }

    /// The members that have committed other entries than this node, and whose requests it refuses.
    pub fn diverged_peers(&self) -> Vec<NodeId> {
        self.inner.shared.local.divergence.peers()
    }

    pub fn status(&self) -> Status {
        Status::of(&self.inner.shared)
    }

    /// The offset range of this node's log; `None` until the node belongs to a group.
    pub fn log_span(&self) -> Option<std::ops::Range<LogOffset>> {
        let log = self.inner.shared.log.get()?.state();
        Some(log.start..log.end)
    }

    /// Bytes in this node's segment files: [`Group::log_span`] without its gaps.
    pub fn log_bytes(&self) -> u64 {
        self.inner.shared.log.get().map_or(0, |log| log.bytes())
    }

    /// Bytes of this node's log that are not durable yet.
    pub fn unsynced_bytes(&self) -> u64 {
        let log = self.inner.shared.log.get().map(|log| log.state());
        log.map_or(0, |log| log.end.0.saturating_sub(log.synced.0))
    }

    /// Statistics of this node's log fsyncs since the process started.
    pub fn log_syncs(&self) -> commitlog::SyncStats {
        self.inner.shared.log.get().map_or_else(Default::default, |log| log.syncs())
    }

    /// A reader of commands by their [`crate::Command`] position.
    pub fn reader(&self) -> Reader {
        Reader::new(self.inner.shared.reader.clone(), self.inner.shared.repairer.clone())
    }

    /// Log time on this node.
    pub fn clock(&self) -> Arc<LogClock> {
        self.inner.shared.clock.clone()
    }

    /// The base offsets of the sealed segments.
    pub fn sealed_segments(&self) -> Vec<LogOffset> {
        let reader = self.inner.shared.reader.get();
        reader.map(commitlog::Reader::sealed).unwrap_or_default()
    }

    /// Reads a segment from the disk and returns its checksum; `None` if it was removed.
    ///
    /// # Errors
    /// The segment is corrupt, or cannot be read.
    pub async fn read_segment(
        &self,
        base: LogOffset,
    ) -> Result<Option<Checksum>, commitlog::Error> {
        let Some(reader) = self.inner.shared.reader.get().cloned() else { return Ok(None) };
        let read = move || {
            let mut scrub = match reader.scrub(base) {
                Err(commitlog::Error::Missing { .. }) => return Ok(None),
                scrub => scrub?,
            };
            while scrub.step(SEGMENT_CHUNK)? > 0 {}
            Ok(Some(scrub.checksum()))
        };
        crate::blocking::run_blocking_log(read).await
    }

    /// This node's snapshot, scrub and repair statistics.
    pub fn maintenance_stats(&self) -> MaintenanceStats {
        self.inner.shared.stats.read()
    }

    /// The number of snapshot chunks that this node has received since its start. It shows the
    /// progress of a catch-up while no index moves.
    pub fn received_snapshot_chunks(&self) -> u64 {
        self.inner.shared.local.snapshot_chunks.load(Ordering::Relaxed)
    }

    /// The highest feature level that all members support: commands up to it can be proposed
    /// without stopping any of them. `None` until every member has reported its level to this
    /// process.
    pub fn feature_level(&self) -> Option<u32> {
        let shared = &self.inner.shared;
        let of = |member: &Member| {
            if member.node_id == shared.local.node {
                Some(shared.local.feature_level)
            } else {
                shared.presence.feature_level(member.node_id)
            }
        };
        let levels = members::all(shared).iter().map(of).collect::<Option<Vec<u32>>>()?;
        levels.into_iter().min()
    }

    /// Sets the space of the log's disk, which is reported to the other replicas.
    pub fn set_disk(&self, space: DiskSpace) {
        self.inner.shared.local.set_disk(space);
    }

    /// Reserves up to `bytes` of the data directory's disk for the snapshot that purging the log
    /// needs when that disk is full. By default nothing is reserved.
    pub fn set_snapshot_reserve(&self, bytes: u64) {
        self.inner.shared.reserve.set_size(bytes);
    }

    /// Whether this node has caught up with its group since it started. Later lag does not reset it.
    pub fn has_caught_up(&self) -> bool {
        self.inner.shared.local.has_caught_up()
    }

    /// Sets whether this node can do a leader's work. While it cannot, it is not treated as a
    /// preferred leader; it may still be elected.
    pub fn set_fit_to_lead(&self, fit: bool) {
        self.inner.shared.local.set_fit_to_lead(fit);
    }

    /// Sets whether this node, while it leads, replaces a member whose address an empty node has
    /// taken over; see [`resolve_node_id`](crate::resolve_node_id). Off by default.
    pub fn set_auto_replace(&self, on: bool) {
        self.inner.shared.local.set_auto_replace(on);
    }

    /// The disk space that each member in the active region reported in the last 10 s.
    pub fn disks(&self) -> Vec<(Member, Option<DiskSpace>)> {
        let shared = &self.inner.shared;
        let of = |member: Member| {
            let space = if member.node_id == shared.local.node {
                Some(shared.local.disk()).filter(|space| *space != DiskSpace::default())
            } else {
                shared.presence.disk(member.node_id, MAX_DISK_REPORT_AGE)
            };
            (member, space)
        };
        members::active(shared).into_iter().map(of).collect()
    }

    /// Opens a backup that includes at least the entries applied here at the time of the call. Only
    /// one backup can be open; entries are still applied meanwhile.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn backup(&self, options: BackupOptions) -> Result<Backup, BackupError> {
        self.inner.backup(options).await
    }

    /// Creates a snapshot of the applied state, however recent the last one is. Returns the index
    /// of its last entry.
    ///
    /// # Errors
    /// [`BackupError::NoGroup`] or [`BackupError::Snapshot`].
    pub async fn make_snapshot(&self) -> Result<LogIndex, BackupError> {
        Ok(self.snapshot_files().await?.0.manifest.last.index)
    }

    /// Like [`Group::make_snapshot`], and returns the snapshot.
    pub async fn snapshot_files(&self) -> Result<SnapshotFiles, BackupError> {
        self.inner.make_snapshot().await
    }

    /// Transfers leadership to `to`, or to a voter that is caught up, preferred and near ones first.
    /// Returns the new leader.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        self.inner.transfer(to).await
    }

    /// Changes the membership; this node must be the leader. After `deadline` the change continues
    /// in the background, and the result is [`ChangeError::Unfinished`].
    ///
    /// # Errors
    /// See [`ChangeError`], whose variants state whether the change may have been made.
    pub async fn change(
        &self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeOutcome, ChangeError> {
        self.inner.change(change, deadline).await
    }

    /// The replication progress of each replica; `None` unless this node is the leader.
    pub fn replication(&self) -> Option<Replication> {
        self.inner.replication()
    }

    /// Transfers leadership away and disables elections on this node, until it is called with
    /// `false` or the process ends. The node still starts an election if no other node does.
    ///
    /// # Errors
    /// This node is the leader, and no other can take over. Nothing has changed.
    pub async fn drain(&self, on: bool) -> Result<(), DrainError> {
        self.inner.drain(on).await
    }

    /// Resolves on a fatal error: a failed disk, a state machine that cannot apply, or a refusal by
    /// the peers. The process should exit with this error.
    pub async fn failed(&self) -> Arc<Error> {
        self.inner.shared.failure.wait().await
    }

    /// Stops the replica gracefully: declines new proposals, completes those in flight, transfers
    /// leadership, and marks the log as cleanly closed. Each of the two waits takes at most
    /// `timing.shutdown`.
    pub async fn shutdown(&self) {
        self.inner.shutdown().await;
    }
}

/// Bootstraps or joins the group if necessary, then runs the background tasks.
async fn run_replica<S: StateMachine>(
    shared: Shared,
    proposals: Arc<Proposals>,
    mode: BootstrapMode,
    opened: Result<Opened, S>,
) {
    let opened = match opened {
        Ok(opened) => opened,
        Err(state_machine) => {
            let Some(group) = mode.find_group().await else { return };
            match open(&shared, group, state_machine).await {
                Ok(opened) => opened,
                Err(error) => return shared.failure.report(error),
            }
        }
    };
    let raft = opened.raft.clone();
    let mut services = Services::start(&shared, proposals, opened);
    // Either branch has reported a fatal error when it returns, which also stops the services.
    tokio::select! {
        () = mode.run(&raft) => {}
        () = services.watch(&shared.failure) => {}
    }
}

impl Inner {
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.lock().spawn(task);
    }

    fn watch_peers(&self) {
        let shared = &self.shared;
        let watchers = Watchers {
            local: shared.local.clone(),
            platform: shared.config.platform.clone(),
            presence: shared.presence.clone(),
            links: shared.links.clone(),
            credentials: shared.credentials.clone(),
            failure: shared.failure.clone(),
        };
        self.spawn(watchers.run());
    }

    fn check_leader(&self) -> Result<(), ProposeError> {
        if *self.shared.stop.borrow() {
            return Err(ProposeError::Stopped);
        }
        if self.shared.role.borrow().is_leader() {
            return Ok(());
        }
        Err(ProposeError::NotLeader { leader: self.other_leader() })
    }

    /// The leader, unless it is this node.
    fn other_leader(&self) -> Option<Member> {
        let leader = self.shared.role.borrow().leader?;
        members::all(&self.shared)
            .into_iter()
            .find(|member| member.node_id == leader && leader != self.shared.local.node)
    }

    async fn backup(&self, options: BackupOptions) -> Result<Backup, BackupError> {
        let consensus = self.shared.consensus.get().ok_or(BackupError::NoGroup)?;
        let one = self.shared.backups.clone().try_lock_owned();
        let one = one.map_err(|_taken| BackupError::Busy)?;
        while let BackupTarget::AtLeast(wanted) = options.reach
            && self.shared.local.marks().applied < Some(wanted)
        {
            if Instant::now() >= options.deadline {
                let applied = self.shared.local.marks().applied;
                return Err(BackupError::Behind { wanted, applied });
            }
            tokio::time::sleep(APPLIED_POLL).await;
        }

        // The log must hold what the snapshot refers to. So it is pinned and checked first: a later
        // state refers to no segment that is dead now.
        let receiver = &consensus.receiver;
        let _pin = receiver.log.pin();
        receiver.remover.refresh_released().await;
        if !receiver.remover.is_complete() {
            return Err(BackupError::NotWhole);
        }

        let stored =
            create_snapshot(&consensus.raft, &receiver.store, &self.shared.stats, None).await?;
        let upto = match options.reach {
            BackupTarget::AtLeast(_) => stored.manifest.last,
            BackupTarget::Stored => receiver.log.state().last.unwrap_or(stored.manifest.last),
        };
        let files = PinnedFiles::collect(stored, receiver.log.clone(), upto).await?;
        // An installation replaces the log despite the pin.
        if !receiver.remover.is_complete() {
            return Err(BackupError::NotWhole);
        }
        let rate = options.rate.unwrap_or(self.shared.config.snapshot_rate).max(SNAPSHOT_RATE_MIN);
        Ok(Backup::new(files, receiver.segment_size, rate, one))
    }

    async fn make_snapshot(&self) -> Result<SnapshotFiles, BackupError> {
        let consensus = self.shared.consensus.get().ok_or(BackupError::NoGroup)?;
        let store = &consensus.receiver.store;
        let stored = create_snapshot(&consensus.raft, store, &self.shared.stats, None).await?;
        Ok(SnapshotFiles(stored))
    }

    async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let consensus = self.shared.consensus.get().ok_or(TransferError::NotLeader)?;
        consensus.changer.transfer.transfer_to(to).await
    }

    async fn change(
        &self,
        change: Change,
        deadline: Instant,
    ) -> Result<ChangeOutcome, ChangeError> {
        let consensus = self.shared.consensus.get().ok_or(ChangeError::NotLeader)?;
        if !self.shared.role.borrow().is_leader() {
            return Err(ChangeError::NotLeader);
        }
        consensus.changer.clone().execute(change, deadline.into()).await
    }

    fn replication(&self) -> Option<Replication> {
        let consensus = self.shared.consensus.get()?;
        let role = *self.shared.role.borrow();
        role.is_leader().then_some(())?;
        let mut replication = consensus.changer.replication(role, members::all(&self.shared))?;
        replication.waiting = self.shared.join_handler.waiting();
        for member in &mut replication.members {
            member.snapshot = self.shared.stats.transfers.to(member.member.node_id);
        }
        Some(replication)
    }

    async fn drain(&self, on: bool) -> Result<(), DrainError> {
        let consensus = self.shared.consensus.get().ok_or(DrainError::NoGroup)?;
        let drain = &self.shared.local.drain;
        drain.set(on);
        if on
            && self.shared.role.borrow().is_leader()
            && let Err(error) = consensus.changer.transfer.transfer_to(None).await
            && self.shared.role.borrow().is_leader()
        {
            drain.set(false);
            return Err(error.into());
        }
        tracing::info!(on, "drain");
        Ok(())
    }

    async fn shutdown(&self) {
        let limit = self.shared.config.timing.shutdown;
        self.proposals.close();
        if !self.proposals.drained(limit).await {
            tracing::warn!(patience = ?limit, "stopping with proposals in flight");
        }
        match self.transfer(None).await {
            Ok(leader) => tracing::info!(%leader, "leadership transferred"),
            Err(TransferError::NotLeader | TransferError::Stopped) => {}
            Err(TransferError::NoTarget) if members::active(&self.shared).len() <= 1 => {}
            Err(error) => tracing::warn!(error = %ErrorChain(&error), "stopping as the leader"),
        }
        self.shared.stop.send_replace(true);
        self.proposals.abort(&ProposeError::Stopped);
        if let Some(consensus) = self.shared.consensus.get()
            && let Err(error) = consensus.raft.try_shutdown().await
        {
            tracing::warn!(error = %ErrorChain(&error), "failed to stop Raft");
        }
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        // The server stops once it has closed its connections; all other tasks are aborted.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, async { tasks.join_next().await }).await;
        tasks.shutdown().await;
        if let Some(log) = self.shared.log.get().cloned() {
            match crate::blocking::run_blocking_log(move || log.close()).await {
                Ok(()) => {}
                Err(error) => self.shared.failure.report(error.into()),
            }
        }
    }
}

impl Drop for Inner {
    /// Without a prior [`Group::shutdown`] this is an abrupt stop: tasks are aborted, and Raft is
    /// shut down in the background.
    fn drop(&mut self) {
        self.shared.stop.send_replace(true);
        let runtime = Handle::try_current();
        if let (Ok(runtime), Some(consensus)) = (runtime, self.shared.consensus.get()) {
            let raft = consensus.raft.clone();
            runtime.spawn(async move {
                // Raft has stopped or is stopping, and there is no caller to report an error to.
                let _ = raft.shutdown().await;
            });
        }
    }
}
