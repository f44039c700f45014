//! Starts the background tasks that run beside openraft.

use std::sync::Arc;
use std::time::Duration;

use commitlog::CommitLog;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::fatal::{FatalError, Panicked};
use super::handles::Consensus;
use super::health::HealthMonitor;
use super::open::{Opened, store_sync_status, sync_status};
use super::shared::Shared;
use super::{catch_up, distance, full_quorum, history_check};
use crate::Error;
use crate::bootstrap::restored::all_restored;
use crate::clock::monitor::ClockMonitor;
use crate::consensus::machine::RaftNode;
use crate::consensus::server_changes;
use crate::leadership::drain::DrainMonitor;
use crate::leadership::failure_detector::{FailoverTask, FailureDetector};
use crate::leadership::leader_ping;
use crate::leadership::preference::PreferredLeaderMonitor;
use crate::leadership::role::RoleMonitor;
use crate::leadership::stall_monitor::StallMonitor;
use crate::leadership::suspect::{SuspectFlag, wait_for_catch_up};
use crate::leadership::transfer::LeaderTransfer;
use crate::log::purge::{Purger, Remover};
use crate::membership::change::changer::Changer;
use crate::membership::change::finish::finish_changes;
use crate::membership::change::lock::ChangeLock;
use crate::membership::change::progress::ProgressTracker;
use crate::proposal::{Proposals, Submitter};
use crate::read::barrier::ReadBarrier;
use crate::read::rounds::TermProber;
use crate::repair::scrub::Scrubber;
use crate::snapshot::receive::Receiver;
use crate::standby::exchange;

/// Interval between checks for a log failure that no pending operation has observed.
const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The background tasks of a running Raft node. They are aborted on drop.
pub(crate) struct Services {
    tasks: JoinSet<()>,
}

impl Services {
    pub(crate) fn start(shared: &Shared, proposals: Arc<Proposals>, opened: Opened) -> Services {
        let Opened { raft, log, space, store, repairer, suspect } = opened;
        let node = shared.config.node_id;
        let suspect_flag = Arc::new(SuspectFlag::new(suspect.is_some()));
        let presence = shared.presence.clone();
        let detector =
            Arc::new(FailureDetector::new(node, presence, log.clone(), suspect_flag.clone()));
        let barrier = Arc::new(ReadBarrier {
            acks: shared.acks.clone(),
            log: log.clone(),
            server: raft.server_metrics(),
            role: shared.role.subscribe(),
            quorum_timeout: shared.config.timing.election_max,
            wanted: 0.into(),
            round_requested: Notify::new(),
        });
        shared.barrier.set(barrier.clone()).expect("started once");
        let mut tasks = JoinSet::new();
        let (notifier, server_changes) = watch::channel(());
        tasks.spawn_on(server_changes::forward(raft.clone(), notifier), &shared.core);
        let view = log.clone();
        let submitter = Submitter {
            proposals: proposals.clone(),
            raft: raft.clone(),
            log: log.clone(),
            clock: shared.clock.clone(),
            space: space.clone(),
        };
        let commit_log = shared.log.get().expect("it was opened").clone();
        let segment_size = shared.config.segment_size;
        let remover = Remover {
            raft: raft.clone(),
            log: commit_log.clone(),
            view,
            store: store.clone(),
            stats: shared.stats.clone(),
            reserve: shared.reserve.clone(),
        };
        tasks.spawn(watch_log(commit_log.clone(), shared.failure.clone()));
        let failure = shared.failure.clone();
        let purger = Purger {
            remover: remover.clone(),
            space: space.clone(),
            local: shared.local.clone(),
            segment_size,
            failure,
        };
        tasks.spawn(purger.run());
        let scrubber = Scrubber {
            raft: raft.clone(),
            log: commit_log.clone(),
            store: store.clone(),
            repairer,
            stats: shared.stats.clone(),
            failure: shared.failure.clone(),
            rate: shared.config.scrub_rate,
            interval: shared.config.scrub_interval,
        };
        tasks.spawn(scrubber.run());
        let receiver = Arc::new(Receiver {
            local: shared.local.clone(),
            raft: raft.clone(),
            store,
            log: commit_log,
            segment_size,
            remover,
            lock: tokio::sync::Mutex::default(),
        });
        tasks.spawn_on(submitter.run(), &shared.core);
        let batcher = proposals.clone();
        tasks.spawn(distance::run(shared.clone(), raft.clone(), move |round_trip| {
            batcher.set_round_trip(round_trip);
        }));
        let batcher = proposals.clone();
        tasks.spawn(full_quorum::run(shared.clone(), raft.clone(), move |is_full| {
            batcher.set_quorum_full(is_full);
        }));
        let prober = TermProber::new(barrier, shared.links.clone());
        tasks.spawn_on(prober.run(), &shared.callers);
        tasks.spawn(leader_ping::run(
            detector.clone(),
            shared.links.clone(),
            shared.config.timing.clone(),
        ));
        let links = shared.links.clone();
        let drain = shared.local.drain.clone();
        tasks.spawn(
            FailoverTask {
                detector: detector.clone(),
                raft: raft.clone(),
                server_changes: server_changes.clone(),
                links,
                local: shared.local.clone(),
            }
            .run(),
        );
        if let Some(suspect) = suspect {
            let limit = shared.config.timing.suspect_for;
            let config = shared.config.clone();
            let local = shared.local.clone();
            let failure = shared.failure.clone();
            let suspect_flag = suspect_flag.clone();
            let raft = raft.clone();
            let links = shared.links.clone();
            let credentials = shared.credentials.clone();
            tasks.spawn(async move {
                tokio::select! {
                    biased;
                    () = wait_for_catch_up(&raft, suspect, limit, config.flush) => {}
                    () = all_restored(&local, &links, &credentials) => {}
                }
                let group = *local.group.get().expect("the log of a group was opened");
                // If this cannot be persisted, the node stays suspect.
                match store_sync_status(&config, group, sync_status(&config)) {
                    Ok(()) => suspect_flag.clear(&raft, local.regions.may_campaign()),
                    Err(error) => failure.report(error),
                }
            });
        }
        let role_monitor = RoleMonitor {
            local: shared.local.clone(),
            presence: shared.presence.clone(),
            raft: raft.clone(),
            server_changes,
            role: shared.role.clone(),
            proposals,
            failure: shared.failure.clone(),
            stop: shared.stop.subscribe(),
            stalled_vote: log.stalled_vote.subscribe(),
        };
        tasks.spawn(role_monitor.run());
        let changer = changer(shared, &raft);
        tasks.spawn(changer.tracker.clone().run());
        tasks.spawn(finish_changes(changer.transfer.clone(), changer.change_lock.clone()));
        tasks.spawn(changer.clone().finish_replacements());
        let drained = DrainMonitor {
            drain,
            regions: shared.local.regions.clone(),
            transfer: changer.transfer.clone(),
            suspect_flag: suspect_flag.clone(),
            role: shared.role.subscribe(),
        };
        tasks.spawn(drained.run());
        let preference = PreferredLeaderMonitor {
            transfer: changer.transfer.clone(),
            role: shared.role.subscribe(),
            local: shared.local.clone(),
        };
        tasks.spawn(preference.run());
        tasks.spawn(health_monitor(shared, &raft).run());
        tasks.spawn(catch_up::run(raft.clone(), shared.local.clone(), shared.presence.clone()));
        tasks.spawn(history_check::run(shared.clone()));
        let stalls = StallMonitor {
            log: log.clone(),
            local: shared.local.clone(),
            links: shared.links.clone(),
            credentials: shared.credentials.clone(),
            transfer: changer.transfer.clone(),
        };
        tasks.spawn(stalls.run());
        let clock = shared.clock.clone();
        let local = shared.local.clone();
        tasks.spawn(
            ClockMonitor { clock, log: log.clone(), local, transfer: changer.transfer.clone() }
                .run(),
        );
        let consensus = Consensus { raft, log, detector, suspect_flag, space, receiver, changer };
        assert!(shared.consensus.set(consensus).is_ok(), "started once");
        tasks.spawn(exchange::run(shared.clone()));
        Services { tasks }
    }

    /// Returns only after a task has panicked, which is reported as fatal: the node cannot work
    /// properly without any one of them.
    pub(crate) async fn watch(&mut self, failure: &FatalError) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended
                && let Ok(panic) = error.try_into_panic()
            {
                let reason = Panicked::from(&*panic).to_string();
                return failure.report(Error::Task { reason });
            }
        }
        std::future::pending::<()>().await;
    }
}

fn health_monitor(shared: &Shared, raft: &RaftNode) -> HealthMonitor {
    HealthMonitor {
        raft: raft.clone(),
        local: shared.local.clone(),
        presence: shared.presence.clone(),
        role: shared.role.subscribe(),
        health: shared.health.clone(),
        max_ack_age: 2 * shared.config.timing.election_max,
    }
}

fn changer(shared: &Shared, raft: &RaftNode) -> Changer {
    let tracker = ProgressTracker {
        raft: raft.clone(),
        log: shared.log.get().expect("it was opened").clone(),
        tracks: Arc::default(),
        node: shared.config.node_id,
    };
    let transfer = LeaderTransfer {
        tracker: tracker.clone(),
        raft: raft.clone(),
        presence: shared.presence.clone(),
        role: shared.role.clone(),
        timeout: 2 * shared.config.timing.election_max,
    };
    Changer {
        raft: raft.clone(),
        local: shared.local.clone(),
        links: shared.links.clone(),
        credentials: shared.credentials.clone(),
        presence: shared.presence.clone(),
        tracker,
        transfer,
        change_lock: ChangeLock::default(),
    }
}

/// Stops the node when its log has failed, even if no operation is waiting on the log: a node that
/// cannot store entries must not keep acknowledging heartbeats.
async fn watch_log(log: Arc<CommitLog>, failure: FatalError) {
    let error = loop {
        match log.failure() {
            Some(error) => break error,
            None => sleep(LOG_CHECK_INTERVAL).await,
        }
    };
    failure.report(error.into());
}
