//! State shared by a replica's tasks.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{SetOnce, watch};

use super::fatal::FatalError;
use super::handles::Consensus;
use super::local::LocalNode;
use super::peers::Peers;
use super::stats::MaintenanceCounters;
use crate::bootstrap::WaitingFor;
use crate::clock::LogClock;
use crate::leadership::role::UNFORMED;
use crate::log::reserve::Reserve;
use crate::membership::change::join_handler::JoinHandler;
use crate::network::auth::Credentials;
use crate::network::links::Links;
use crate::network::presence::Presence;
use crate::network::term_acks::TermAcks;
use crate::read::barrier::ReadBarrier;
use crate::repair::Repairer;
use crate::standby::reports::Reports;
use crate::{Config, Role, Runtimes};

/// Cheap to clone: every field is shared.
#[derive(Clone)]
pub(crate) struct Shared {
    pub config: Arc<Config>,
    /// The runtime of every step of an entry.
    pub core: Handle,
    pub(crate) apply: Option<Handle>,
    pub(crate) send: Option<Handle>,
    /// The runtime that started the replica, and waits for reads.
    pub callers: Handle,
    pub local: Arc<LocalNode>,
    pub credentials: Credentials,
    pub links: Arc<Links>,
    pub presence: Arc<Presence>,
    pub reports: Arc<Reports>,
    pub consensus: Arc<SetOnce<Consensus>>,
    pub barrier: Arc<OnceLock<Arc<ReadBarrier>>>,
    pub acks: Arc<TermAcks>,
    pub log: Arc<OnceLock<Arc<commitlog::CommitLog>>>,
    pub reader: Arc<OnceLock<commitlog::Reader>>,
    pub repairer: Arc<OnceLock<Arc<Repairer>>>,
    pub clock: Arc<LogClock>,
    pub stats: Arc<MaintenanceCounters>,
    pub reserve: Arc<Reserve>,
    pub peers: Arc<Peers>,
    pub waiting_for: Arc<WaitingFor>,
    pub join_handler: Arc<JoinHandler>,
    /// Held while a backup is taken.
    pub backups: Arc<tokio::sync::Mutex<()>>,
    pub failure: FatalError,
    pub role: watch::Sender<Role>,
    pub health: watch::Sender<crate::Health>,
    pub stop: watch::Sender<bool>,
}

impl Shared {
    pub(crate) fn new(
        config: Config,
        group: Option<crate::GroupId>,
        runtimes: Runtimes,
        callers: Handle,
    ) -> Shared {
        let local = Arc::new(LocalNode::new(&config, group));
        let credentials = Credentials::new(
            config.node_id,
            &config.broker_name,
            config.secret.clone(),
            local.group.clone(),
        );
        let barrier: Arc<OnceLock<Arc<ReadBarrier>>> = Arc::default();
        let role = watch::Sender::new(UNFORMED);
        let join_handler =
            JoinHandler::new(local.clone(), role.subscribe(), barrier.clone(), config.segment_size);
        let config = Arc::new(config);
        let links = Arc::new(Links::new(
            credentials.clone(),
            local.releases.clone(),
            config.platform.clone(),
            runtimes.control,
        ));
        let consensus: Arc<SetOnce<Consensus>> = Arc::default();
        let peers = Peers {
            config: config.clone(),
            local: local.clone(),
            credentials: credentials.clone(),
            links: links.clone(),
            consensus: consensus.clone(),
            known: Mutex::default(),
        };
        Shared {
            core: runtimes.core,
            apply: runtimes.apply,
            send: runtimes.send,
            callers,
            links,
            reserve: Arc::new(Reserve::new(config.data_dir.clone())),
            config,
            local,
            credentials,
            presence: Arc::default(),
            reports: Arc::default(),
            consensus,
            barrier,
            acks: Arc::default(),
            log: Arc::default(),
            reader: Arc::default(),
            repairer: Arc::default(),
            clock: Arc::default(),
            stats: Arc::default(),
            peers: Arc::new(peers),
            waiting_for: Arc::default(),
            join_handler: Arc::new(join_handler),
            backups: Arc::default(),
            failure: FatalError::default(),
            role,
            health: watch::Sender::default(),
            stop: watch::Sender::new(false),
        }
    }
}
