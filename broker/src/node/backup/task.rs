//! Runs the uploader while this node leads.

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commitlog::EntryInfo;
use futures::future::BoxFuture;
use proto::{Timestamp, backup_rpc::Manifest};
use raft::{GroupId, LogIndex, LogOffset, ReadError, SnapshotFiles, Spans, Term};
use raftmq_backup::{Replica, ReplicaError, Schedule, Snapshot, Store};
use tokio::time::timeout;

use crate::node::store_runtime::StoreRuntime;
use crate::{machine::State, monitoring::backup::BackupMetrics, operations::Broker};

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a leader that stops waits for its last upload.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// The uploader, with a thread of its own.
#[derive(Debug)]
pub(crate) struct BackupTask {
    runtime: StoreRuntime,
    store: Store,
}

impl BackupTask {
    pub(super) fn new(store: Store) -> io::Result<Self> {
        Ok(BackupTask { runtime: StoreRuntime::new("backup", 1)?, store })
    }

    /// Starts the upload, which runs until the returned future is dropped.
    pub(crate) fn start(self, broker: &Arc<Broker>) -> impl Future<Output = ()> + use<> {
        let metrics =
            broker.replica.metrics.add_backup(BackupMetrics::new(broker.replica.group.clock()));
        self.runtime.handle().spawn(follow_role(Arc::clone(broker), self.store, metrics));
        self.runtime.run()
    }
}

/// Uploads the last entries before a leader stops, since there may be no successor.
pub(crate) async fn flush(broker: &Broker) {
    if let Some(backup) =
        broker.replica.metrics.backup.get().filter(|_| broker.replica.leading().is_ok())
        && timeout(FLUSH_TIMEOUT, backup.status.flush()).await.is_err()
    {
        tracing::warn!(waited = ?FLUSH_TIMEOUT, "the last entries may not be backed up; the next leader uploads them");
    }
}

async fn follow_role(broker: Arc<Broker>, store: Store, metrics: Arc<BackupMetrics>) {
    let config = &broker.replica.effective_config().config;
    let schedule = Schedule {
        interval: config.backup.interval,
        snapshot_interval: config.backup.snapshot_interval,
        // `Leader::retention_time` subtracts backup.keep, which can change during a term.
        keep: Duration::ZERO,
        rate: config.raft.snapshot_rate.0,
    };
    let mut role = broker.role();
    loop {
        let elected = role.wait_for(raft::Role::is_leader).await.map(|role| role.term);
        let (Ok(term), Some(group)) = (elected, broker.replica.group.status().group_id) else {
            return;
        };
        let leader = Arc::new(Leader { broker: Arc::clone(&broker), group, term });
        let upload = raftmq_backup::upload(&store, leader, schedule, &metrics.status);
        metrics.set_leading(true);
        tokio::select! {
            biased;
            ended = role.wait_for(|role| !role.is_leader() || role.term != term) => if ended.is_err() {
                return;
            },
            never = upload => match never {},
        }
        metrics.set_leading(false);
    }
}

struct Leader {
    broker: Arc<Broker>,
    group: GroupId,
    term: Term,
}

impl Leader {
    fn read<T>(
        &self,
        read: impl Fn(&commitlog::Reader) -> Result<T, commitlog::Error>,
    ) -> Result<T, commitlog::Error> {
        self.broker.replica.group.reader().read_or_repair(read).map_err(|error| match error {
            ReadError::Log(error) => error,
            ReadError::NotFormed | ReadError::Malformed(_) => commitlog::Error::Closed,
        })
    }
}

impl Replica for Leader {
    fn broker_name(&self) -> &str {
        self.broker.name().as_str()
    }

    fn group_id(&self) -> GroupId {
        self.group
    }

    fn term(&self) -> u64 {
        self.term.0
    }

    fn segment_size(&self) -> u64 {
        self.broker.replica.effective_config().config.log.segment_size.0
    }

    fn log_span(&self) -> Range<LogOffset> {
        self.broker.replica.group.log_span().unwrap_or_default()
    }

    fn removed(&self) -> Spans {
        self.read(|log| Ok(log.removed())).unwrap_or_default()
    }

    fn released(&self) -> Spans {
        self.broker.view.read(State::released_segments)
    }

    fn applied(&self) -> LogIndex {
        self.broker.replica.group.status().applied.unwrap_or_default()
    }

    fn now(&self) -> Timestamp {
        self.broker.view.now()
    }

    fn retention_time(&self) -> Timestamp {
        self.broker.view.clock().retention_time().minus(self.broker.replica.backup_keep())
    }

    fn entry(&self, index: LogIndex) -> Result<Option<EntryInfo>, commitlog::Error> {
        self.read(|log| log.entry_info(index))
    }

    fn chunk(
        &self,
        range: &Range<LogOffset>,
        max_bytes: u64,
    ) -> Result<(Bytes, Option<EntryInfo>), commitlog::Error> {
        self.read(|log| log.chunk(range, max_bytes))
    }

    fn members(&self) -> Vec<String> {
        self.broker
            .replica
            .group
            .status()
            .members
            .into_iter()
            .map(|member| member.raft_addr)
            .collect()
    }

    fn restored_at(&self) -> Option<Timestamp> {
        let began =
            self.broker.view.read(|state| state.queues.history().map(|history| history.began))?;
        began.or_else(|| Some(self.now()))
    }

    fn is_unused(&self) -> bool {
        self.broker.view.read(|state| state.queues.is_unused_since_restore())
    }

    fn confirm_leadership(&self) -> BoxFuture<'_, Result<(), ReplicaError>> {
        Box::pin(async {
            self.broker.replica.group.read_barrier(Instant::now() + CONFIRM_TIMEOUT).await?;
            let is_current = self.broker.role().borrow().term == self.term;
            is_current.then_some(()).ok_or_else(|| "the term has ended".into())
        })
    }

    fn snapshot(&self) -> BoxFuture<'_, Result<Box<dyn Snapshot>, ReplicaError>> {
        Box::pin(async {
            let files = self.broker.replica.group.snapshot_files().await?;
            let store = self.broker.view.read(State::store);
            let dir = files.dir();
            tokio::task::spawn_blocking(move || store.verify_checkpoint(&dir)).await??;
            let manifest = Manifest {
                cluster: self.broker.replica.effective_config().config.cluster.clone(),
                broker_name: self.broker_name().to_owned(),
                node_id: self.broker.replica.group.status().node_id.0,
                segment_size: self.segment_size(),
                taken_at_ms: self.now().0,
                program: env!("CARGO_PKG_VERSION").to_owned(),
                ..files.manifest()
            };
            Ok(Box::new(StateSnapshot { files, manifest }) as Box<dyn Snapshot>)
        })
    }
}

struct StateSnapshot {
    files: SnapshotFiles,
    manifest: Manifest,
}

impl Snapshot for StateSnapshot {
    fn dir(&self) -> PathBuf {
        self.files.dir()
    }

    fn manifest(&self) -> Manifest {
        self.manifest.clone()
    }
}
