//! Opens and recovers the log, and starts openraft on it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use commitlog::position::LogId;
use commitlog::{Bug, CommitLog, Disk, FaultDisk, GroupId, Identity, Recovered};
use futures::{FutureExt as _, TryFutureExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Config as RaftConfig, SnapshotPolicy};
use proto::ErrorChain;
use proto::standby::epoch_of;

use super::shared::Shared;
use crate::bootstrap::decision::format_peers;
use crate::bootstrap::identity::{LOG_DIR, SyncStatus};
use crate::bootstrap::restore_time;
use crate::bootstrap::restored::restore_entry;
use crate::consensus::machine::{Context, Machine, RaftNode};
use crate::leadership::suspect::SuspectReason;
use crate::log::space::Space;
use crate::log::store::LogStore;
use crate::log::view::LogView;
use crate::log::vote;
use crate::log::watermarks::Watermarks;
use crate::network::client::Factory;
use crate::proposal::batch;
use crate::repair::Repairer;
use crate::repair::closed::{self, OpenOutcome};
use crate::repair::refill::{self, LogGap};
use crate::runtimes::run_on;
use crate::snapshot::install::{self, Installable, Target};
use crate::snapshot::store::SnapshotStore;
use crate::snapshot::{self};
use crate::standby::standing::{Observed, is_member_id};
use crate::standby::supersede;
use crate::{
    Applied, ApplyError, Config, Error, Flush, NodeId, StateMachine, bootstrap, membership,
};

/// An open log, and the Raft node that runs on it.
pub(crate) struct Opened {
    pub(crate) raft: RaftNode,
    pub(crate) log: Arc<LogView>,
    pub(crate) space: Arc<Space>,
    pub(crate) store: Arc<SnapshotStore>,
    pub(crate) repairer: Arc<Repairer>,
    pub(crate) suspect: Option<SuspectReason>,
}

/// Opens the log of `group`, repairs corruption, and replays the entries that the state machine has
/// not applied.
pub(crate) async fn open<S: StateMachine>(
    shared: &Shared,
    group: GroupId,
    mut state_machine: S,
) -> Result<Opened, Error> {
    let started = Instant::now();
    let config = &shared.config;
    shared.peers.load_stored(state_machine.applied().membership);
    shared.peers.query_seeds().await;
    shared.peers.load_cached();
    // Before the log, whose opening writes to the disk: a snapshot of a newer format must be
    // refused before anything changes.
    let store = open_store(config, group)?;
    let OpenedLog { log, suspect, recovered } = open_log(shared, group).await?;
    let log = Arc::new(log);
    recover_from_snapshot(shared, &store, &log, &mut state_machine)?;
    if let Some(gap) = LogGap::of(&log, state_machine.applied().log_id) {
        let mut state = StateRef(&mut state_machine);
        let target = Target { store: &store, log: &log, state: &mut state };
        refill::refill(shared, gap, target).await?;
    }
    let store = Arc::new(store);
    let reader = log.reader();
    let view = Arc::new(view_of(&log)?);
    let repairer = Arc::new(Repairer::new(
        log.clone(),
        shared.peers.clone(),
        shared.stats.clone(),
        config.startup.clone(),
    ));
    let applied = state_machine.applied().log_id;
    shared.local.divergence.applied_at_start.get_or_init(|| applied);
    restore_standing(shared, &view, &state_machine.applied())?;
    let context = Context {
        runtime: shared.apply.clone(),
        view: view.clone(),
        applied_members: shared.local.applied_members.clone(),
        store: store.clone(),
        log: log.clone(),
        failure: shared.failure.clone(),
        stats: shared.stats.clone(),
    };
    let state_has_room = state_machine.room();
    let reserve = shared.reserve.clone();
    let room = Box::new(move || !reserve.is_lent() && state_has_room());
    let machine = Machine::new(state_machine, context)?;
    let voters = shared.local.applied_members.get().nodes.len().max(config.peers.len());
    let log_store = LogStore::new(log.clone(), view.clone()).repaired_by(repairer.clone());
    let factory = Factory {
        links: shared.links.clone(),
        presence: shared.presence.clone(),
        acks: shared.acks.clone(),
        view: view.clone(),
        regions: shared.local.regions.clone(),
        pinned_term: shared.local.pinned_term.clone(),
        node: config.node_id,
        boot_id: shared.local.boot_id,
        append_deadline: config.timing.append_deadline,
        log: log.clone(),
        segment_size: config.segment_size,
        snapshot_rate: config.snapshot_rate,
        stats: shared.stats.clone(),
        send_runtime: shared.send.clone(),
    };
    let may_campaign = suspect.is_none() && shared.local.regions.may_campaign();
    let settings = Arc::new(raft_config(config, voters, may_campaign)?);
    let starting = RaftNode::new(config.node_id.0, settings, factory, log_store, machine)
        .map_err(|fatal| Error::Consensus { reason: fatal.to_string() });
    let raft = run_on(&shared.core, starting.boxed()).await?;
    repairer.started();
    if let Some(index) = restore_entry(&reader) {
        shared.local.set_restore_entry(index);
    }
    shared.local.log_opened(view.clone());
    let space = Arc::new(Space::new(log.clone(), room));
    shared.log.set(log).expect("a log is opened once");
    shared.reader.set(reader).expect("a log is opened once");
    assert!(shared.repairer.set(repairer.clone()).is_ok(), "a log is opened once");
    warn_if_peers_differ(config, &raft);
    log_recovery(&recovered, applied, &view, started);
    Ok(Opened { raft, log: view, space, store, repairer, suspect })
}

/// Sets this node's standing from its stored state, before Raft reports a membership.
fn restore_standing(shared: &Shared, log: &LogView, applied: &Applied) -> Result<(), Error> {
    let path = shared.config.data_dir.clone();
    supersede::load(shared).map_err(|source| Error::Io { action: "read", path, source })?;
    shared.reports.known().restored_at = restore_time::load(&shared.config.data_dir);

    let regions = &shared.local.regions;
    let vote = log.vote();
    let followed =
        vote.filter(|vote| vote.is_committed() && is_member_id(vote.leader_id().voted_for));
    regions.follow(followed.map_or(0, |vote| epoch_of(vote.leader_id().term)));
    regions.follow(applied.log_id.map_or(0, |id| epoch_of(id.term.0)));
    if let Some(Ok(stored)) = applied.membership.clone().map(membership::decode) {
        regions.observe(&Observed {
            node: shared.local.node,
            membership: &stored.membership,
            membership_term: stored.log_id.map_or(0, |id| id.term.0),
            vote_term: vote.map_or(0, |vote| vote.leader_id().term),
            leader: None,
        });
    }
    Ok(())
}

/// Logs a summary of the recovery.
fn log_recovery(recovered: &Recovered, applied: Option<LogId>, view: &LogView, started: Instant) {
    let marks = view.watermarks.marks();
    let first = applied.map_or(0, |applied| applied.index.0 + 1);
    let replayed = marks.applied.map_or(0, |now| (now.0 + 1).saturating_sub(first));
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index.0);
    tracing::info!(
        clean = recovered.clean,
        segments = recovered.segments,
        last = index(recovered.last),
        purged = index(recovered.purged),
        checked_bytes = recovered.checked_bytes,
        cut_bytes = recovered.cut.map_or(0, |cut| cut.bytes),
        lost_bytes = recovered.lost.unwrap_or(0),
        state_at = index(applied),
        replayed,
        took = ?started.elapsed(),
        "recovered"
    );
}

/// Opens this node's snapshot store.
fn open_store(config: &Config, group: GroupId) -> Result<SnapshotStore, Error> {
    let path = config.data_dir.join(snapshot::store::DIR);
    let opened = SnapshotStore::open(&config.data_dir, group);
    opened.map_err(|source| Error::Snapshot { path, source: Box::new(source) })
}

/// Finishes an interrupted snapshot installation, and restores a lost state from the last snapshot.
fn recover_from_snapshot<S: StateMachine>(
    shared: &Shared,
    store: &SnapshotStore,
    log: &CommitLog,
    state_machine: &mut S,
) -> Result<(), Error> {
    let config = &shared.config;
    let failed = |source| Error::Snapshot {
        path: config.data_dir.join(snapshot::store::DIR),
        source: Box::new(source),
    };
    let mut state = StateRef(state_machine);
    let target = Target { store, log, state: &mut state };
    install::finish(target).map_err(failed)?;
    // The state was lost, or is in memory only. The log has the entries after the snapshot.
    if let Some(stored) = store.current()
        && state_machine.applied().log_id < Some(stored.manifest.last)
    {
        // Its files may be hard links to the state's corrupt files.
        if let Err(error) = stored.check().and_then(|()| Ok(state_machine.verify(&stored.state())?))
        {
            shared.stats.record_corruption();
            tracing::error!(error = %ErrorChain(&error), "this node's snapshot is corrupt and removed");
            store.discard(&stored);
            // The log or a peer takes its place, or the start fails.
            shared.stats.record_repair();
            return Ok(());
        }
        tracing::info!(last = %stored.manifest.last, "restoring the state from the last snapshot");
        state_machine.install(&stored.state())?;
    }
    Ok(())
}

struct StateRef<'a, S>(&'a mut S);

impl<S: StateMachine> Installable for StateRef<'_, S> {
    fn applied(&self) -> Applied {
        self.0.applied()
    }

    fn install(&mut self, from: &Path) -> Result<(), ApplyError> {
        self.0.install(from)
    }
}

struct OpenedLog {
    log: CommitLog,
    /// Why the log may lack acknowledged entries.
    suspect: Option<SuspectReason>,
    recovered: Recovered,
}

/// Opens the log, repairing it from peers if necessary.
async fn open_log(shared: &Shared, group: GroupId) -> Result<OpenedLog, Error> {
    let config = &shared.config;
    let path = config.data_dir.join(LOG_DIR);
    let identity =
        Identity { node_id: config.node_id.0, group_id: Some(group), boot_id: config.boot_id };
    let before = bootstrap::identity::Identity::load(config)?;
    let mut before = before.map_or(SyncStatus::Always, |identity| identity.synced);
    if before == SyncStatus::Lazily {
        // Opening the log erases the record of how it was closed. If this process dies right
        // afterwards, the next one must not trust the log.
        store_sync_status(config, group, SyncStatus::Unconfirmed)?;
    }
    let settings = log_config(config)?;
    let mut files: Arc<dyn Disk> = config.platform.log_disk(&path).map_err(|source| Error::Io {
        action: "create",
        path,
        source,
    })?;
    if commitlog::FAULT_INJECTION && config.disk_fault.is_some() {
        files = Arc::new(FaultDisk::new(files, config.disk_fault));
    }
    let open = |settings: &commitlog::Config| {
        config.platform.open_log(settings.clone(), files.clone(), identity)
    };
    let opening = closed::open(shared, group, files.clone(), || open(&settings)).await?;
    let (log, recovered) = match opening {
        OpenOutcome::Open(log, recovered) => (log, recovered),
        OpenOutcome::CorruptTail(error) => {
            tracing::error!(
                error = %ErrorChain(&error),
                "the end of the log is corrupt: it is truncated, and this node does not vote \
                 until a leader has restored the lost entries"
            );
            before = SyncStatus::Corrupt;
            store_sync_status(config, group, before)?;
            open(&commitlog::Config { cut_damage: true, ..settings })?
        }
    };
    let suspect = match before {
        _ if Bug::B19.is_injected() => None,
        SyncStatus::Always => None,
        SyncStatus::Lazily => (!recovered.clean).then_some(SuspectReason::Unsynced),
        SyncStatus::Unconfirmed => Some(SuspectReason::Unsynced),
        SyncStatus::Corrupt => Some(SuspectReason::Corrupt),
    };
    let synced = match suspect {
        None => sync_status(config),
        Some(SuspectReason::Unsynced) => SyncStatus::Unconfirmed,
        Some(SuspectReason::Corrupt) => SyncStatus::Corrupt,
    };
    store_sync_status(config, group, synced)?;
    Ok(OpenedLog { log, suspect, recovered })
}

/// The sync status of the entries that this process will acknowledge.
pub(crate) fn sync_status(config: &Config) -> SyncStatus {
    match config.flush {
        Flush::Sync => SyncStatus::Always,
        Flush::Async => SyncStatus::Lazily,
    }
}

/// Records in the identity file that the log exists, and its sync status, before the log is used.
pub(crate) fn store_sync_status(
    config: &Config,
    group: GroupId,
    synced: SyncStatus,
) -> Result<(), Error> {
    let broker_name = config.broker_name.clone();
    let node = config.node_id;
    let found = bootstrap::identity::Identity::load(config)?;
    let joined = found.as_ref().is_some_and(|found| found.joined);
    let identity =
        bootstrap::identity::Identity { broker_name, group, node, joined, has_log: true, synced };
    match found {
        Some(found) if found == identity => Ok(()),
        _ => identity.store(&config.data_dir),
    }
}

pub(crate) fn log_config(config: &Config) -> Result<commitlog::Config, Error> {
    let limits = &config.limits;
    let body =
        limits.command_bytes.max(limits.entry_bytes) + batch::table_len(limits.unacked_commands);
    let max_body = u32::try_from(body).map_err(|_large| Error::Limits {
        unacked_bytes: limits.unacked_bytes,
        command_bytes: limits.command_bytes,
    })?;
    let flush = match config.flush {
        Flush::Sync => commitlog::Flush::Sync,
        Flush::Async => commitlog::Flush::ASYNC,
    };
    let default = commitlog::Config::with_segment_size(config.segment_size);
    Ok(commitlog::Config { max_body: max_body.max(default.max_body), flush, ..default })
}

/// Builds the view of a log that was just opened.
pub(crate) fn view_of(log: &CommitLog) -> Result<LogView, Error> {
    let state = log.state();
    let index = |id: Option<LogId>| id.map(|id| id.index);
    // The commit index is written lazily, possibly before its entries reach the disk.
    let committed = state.committed.min(index(state.last));
    let watermarks = Watermarks::opened(index(state.purged), committed, index(state.last));
    let saved = match state.vote {
        None => None,
        Some(bytes) => Some(vote::decode(&bytes).ok_or(Error::Vote)?),
    };
    // The last entry may still be readable although it is purged.
    let last_stamp = match state.last {
        None => 0,
        Some(last) => match log.reader().frames(last.index..last.index.next(), 0) {
            Ok(frames) => frames.last().map_or(0, |frame| frame.record.stamp),
            Err(commitlog::Error::Purged { .. }) => 0,
            Err(error) => return Err(error.into()),
        },
    };
    Ok(LogView::new(Arc::new(watermarks), saved, state.last, last_stamp))
}

/// The openraft configuration.
///
/// An entry holds up to a full batch, so limits counted in entries are kept small, and reads are
/// also capped by bytes.
fn raft_config(config: &Config, voters: usize, may_campaign: bool) -> Result<RaftConfig, Error> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let timing = &config.timing;
    let election_max = millis(timing.election_max);
    // In larger groups a leader that lost its quorum can keep one follower from electing another.
    let probe = (voters > 3).then_some(2 * election_max);
    let settings = RaftConfig {
        cluster_name: config.broker_name.clone(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: election_max,
        max_payload_entries: 64,
        max_append_entries: Some(64),
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: u64::MAX,
        enable_pre_vote: Some(true),
        enable_elect: may_campaign,
        // A replica whose log was truncated at corruption returns with fewer entries than it had
        // acknowledged; it does not vote until it has caught up.
        allow_log_reversion: Some(true),
        // A restarted leader must win a new election: it may lack entries that it had before.
        enable_leader_restore: Some(false),
        quorum_loss_probe_interval: probe,
        backoff: Some("50ms 100ms 200ms ..500ms".to_owned()),
        ..RaftConfig::default()
    };
    settings.validate().map_err(|error| Error::Consensus { reason: error.to_string() })
}

/// Warns if the configured peer list differs from the membership, because the list is then ignored.
fn warn_if_peers_differ(config: &Config, raft: &RaftNode) {
    let membership = raft.server_metrics().borrow_watched().membership_config.clone();
    let members: BTreeMap<NodeId, String> =
        membership.nodes().map(|(id, node)| (NodeId(*id), node.raft_addr.clone())).collect();
    // A replacement at the same address changes only an id.
    let differs = BTreeSet::from_iter(members.values()) != config.peers.values().collect();
    if !members.is_empty() && config.join.is_empty() && differs {
        tracing::warn!(
            configured = format_peers(&config.peers),
            replicated = format_peers(&members),
            "the configured peer list differs from the replicated membership, which takes \
             precedence"
        );
    }
}
