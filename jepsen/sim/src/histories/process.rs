//! The process on a machine: it starts a replica in the order in which a broker does, and writes
//! while that replica leads.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use raft::{BootId, Config, Error, Group, NodeId, Role, Secret};
use raft::{Regions, join_as_standby};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::{Instant, sleep};

use super::ledger::Ledger;
use super::machine::{Machine, Process, Region, Settings};
use super::state::{Applier, failover_commands, write_command};
use crate::journal::Journal;
use crate::platform::{Cuts, SimPlatform, address};

const SECRET: &[u8] = b"a secret that every node knows";
const FEATURE_LEVEL: u32 = 10;
/// Segments are small, so that a replica that was away often needs a snapshot.
const SEGMENT_BYTES: u64 = 80 << 10;
const ENTRY_BYTES: usize = 16 << 10;
const MAX_PENDING_WRITES: usize = 256;
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The parts of a run that all processes share.
#[derive(Clone)]
pub(super) struct Environment {
    pub(super) ledger: Arc<Ledger>,
    pub(super) cuts: Arc<Cuts>,
    /// The addresses of both regions, with those of the spares.
    pub(super) addresses: Vec<String>,
    /// Whether the machines have the setting `raft.region_peers`.
    pub(super) has_region_peers: bool,
    pub(super) retained_writes: usize,
}

impl Environment {
    /// Runs until the simulation crashes the host.
    pub(super) async fn run(self, machine: Arc<Machine>) -> turmoil::Result {
        let error = match Box::pin(self.start(&machine)).await {
            Ok(group) => self.serve(&machine, group).await,
            Err(error) => Arc::new(error),
        };

        *machine.process() = Process::Failed(error);
        pending().await
    }

    fn config(&self, machine: &Arc<Machine>) -> Config {
        let client_address = format!("client-{}:8081", machine.number);
        let mut config =
            Config::new(NodeId(0), "broker-a", BTreeMap::new(), client_address, &machine.dir);
        if let Settings::Founder { peers } = machine.settings {
            config.peers = (1..=peers).map(|number| (NodeId(number), address(number))).collect();
        } else {
            config.join.clone_from(&self.addresses);
        }

        config.listen = Some(machine.address.clone());
        config.boot_id = Some(BootId(machine.data().boot));
        config.secret = Some(Secret::new(SECRET).expect("a valid secret"));
        config.segment_size = SEGMENT_BYTES;
        config.limits.entry_bytes = ENTRY_BYTES;
        config.limits.command_bytes = ENTRY_BYTES;
        config.limits.unacked_commands = MAX_PENDING_WRITES;
        config.feature_level = FEATURE_LEVEL;
        config.platform =
            Arc::new(SimPlatform { hardware: machine.clone(), cuts: self.cuts.clone() });
        config
    }

    async fn start(&self, machine: &Arc<Machine>) -> Result<Group<()>, Error> {
        let mut config = self.config(machine);
        let seeds = machine.data().rejoin_seeds.clone();
        let is_standby = seeds.is_some() || machine.settings == Settings::Standby;
        if is_standby {
            let mut region_peers = self.addresses.clone();
            region_peers.retain(|peer| self.has_region_peers && Region::of(peer) == machine.region);
            join_as_standby(&mut config, &seeds.unwrap_or_default(), &region_peers).await?;
        }

        // A broker learns from the NameServers that it must not form a second group.
        if self.ledger.has_group() && raft::bootstrap_node_id(&config).await?.is_some() {
            config.peers.clear();
            config.join.clone_from(&self.addresses);
        }
        raft::resolve_node_id(&mut config, true).await?;

        let applier = Applier {
            machine: machine.clone(),
            ledger: self.ledger.clone(),
            retained_writes: self.retained_writes,
        };
        let group = Group::start(config, applier).await?;
        group.set_auto_replace(true);
        if is_standby {
            Regions::of(&group).assume_standby();
        }
        Regions::of(&group).describe_limits(BTreeMap::new(), Some(Vec::new()));
        Ok(group)
    }

    async fn serve(&self, machine: &Arc<Machine>, group: Group<()>) -> Arc<Error> {
        let (calls, mut incoming) = unbounded_channel();
        *machine.process() =
            Process::Running { group: group.clone(), status: Arc::default(), calls };
        tokio::spawn(publish_status(machine.clone(), group.clone(), self.ledger.journal.clone()));

        let serving = group.clone();
        tokio::spawn(async move { Regions::of(&serving).keep_serving(failover_commands()).await });
        tokio::spawn(write(machine.clone(), group.clone(), self.ledger.clone()));
        tokio::spawn(async move {
            while let Some(call) = incoming.recv().await {
                tokio::spawn(call);
            }
        });
        group.failed().await
    }
}

async fn publish_status(machine: Arc<Machine>, group: Group<()>, journal: Journal) {
    let mut noted = None;
    loop {
        if let Process::Running { status, .. } = &mut *machine.process() {
            *status = Arc::new(Regions::of(&group).status());
        }

        let outline = machine.outline();
        if outline != noted {
            journal.note(&machine, machine.describe());
            noted = outline;
        }
        sleep(STATUS_INTERVAL).await;
    }
}

async fn write(machine: Arc<Machine>, group: Group<()>, ledger: Arc<Ledger>) {
    let mut role = group.role();
    // The first write follows an election at once, to catch a leader that lasts only a moment.
    while role.wait_for(Role::is_leader).await.is_ok() {
        if let Some(id) = ledger.next_write(machine.region) {
            let deadline = Instant::now() + WRITE_TIMEOUT;
            if group.propose(write_command(id), deadline.into_std()).await.is_ok() {
                ledger.acknowledged(id, machine.region);
            }
        }
        sleep(WRITE_INTERVAL).await;
    }
}
