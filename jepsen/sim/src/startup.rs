//! Starts a simulated replica: its state machine, Raft group, broker and clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::{Registration, follow_leadership};
use broker_service::monitoring::Metrics;
use broker_service::replica::{PullWaiters, ReceiveWaiters};
use broker_service::settings;
use broker_service::{
    operations::Broker,
    replica::{Settings, Signals, View},
};
use broker_state::machine::{Machine, Outcome, base::level};
use futures::future::pending;
use raft::join_as_standby;
use raft::{Config, Group, NodeId, Secret};
use tokio::sync::watch;
use tokio::task::JoinSet;
use turmoil::Sim;

use crate::clients::Clients;
use crate::harness::chain;
use crate::name_servers::addresses;
use crate::node::{BROKER, Failure, Node, Origin};
use crate::observed::Observed;
use crate::plan::Plan;
use crate::platform::{Cuts, SimPlatform, address, host};
use crate::world::World;

const SECRET: &[u8] = b"a secret that every node knows";

const CLUSTER: &str = "simulated";
/// The capacity for long polls, which no simulated client uses.
const MAX_WAITERS: usize = 1;

/// Starts a machine with an empty disk and the next id, which it returns.
pub(crate) fn start_machine(sim: &mut Sim<'_>, origin: Origin, world: &World) -> u64 {
    let node = world.machines.add(origin);
    let id = node.id;
    let world = world.clone();
    sim.host(host(id), move || {
        let run = node.clone().run(world.clone());
        async move {
            run.await;
            Ok(())
        }
    });
    id
}

impl Node {
    fn client_addr(&self) -> String {
        format!("client-{}:8081", self.id)
    }

    fn config(self: &Arc<Self>, plan: &Plan, cuts: &Arc<Cuts>) -> Config {
        let (peers, join): (BTreeMap<NodeId, String>, Vec<String>) = match &self.origin {
            Origin::Bootstrap { nodes } => {
                ((1..=*nodes).map(|id| (NodeId(id), address(id))).collect(), Vec::new())
            }
            Origin::Join { members } => {
                (BTreeMap::new(), members.iter().copied().map(address).collect())
            }
            Origin::Standby => (BTreeMap::new(), vec![address(1)]),
        };
        let mut config = Config::new(NodeId(self.id), BROKER, peers, self.client_addr(), &self.dir);
        config.join = join;
        config.listen = Some(address(self.id));
        config.boot_id = Some(self.boot_id());
        config.secret = Some(Secret::new(SECRET).expect("a valid secret"));
        config.segment_size = plan.segment_size;
        config.scrub_interval = Duration::from_secs(5);
        config.timing = plan.timing.clone();
        config.limits = plan.limits.clone();
        config.feature_level = level::supported_level();
        config.platform = Arc::new(SimPlatform { hardware: self.clone(), cuts: cuts.clone() });
        config
    }

    /// The product's own `Broker`, which runs the leader's background tasks.
    fn broker(
        &self,
        group: Group<Outcome>,
        view: View,
        waiters: Arc<ReceiveWaiters>,
    ) -> Arc<Broker> {
        let config = settings::Config {
            cluster: CLUSTER.to_owned(),
            broker_name: BROKER.to_owned(),
            node_id: self.id,
            ..settings::Config::default()
        };
        let settings = Settings::of(config.into(), self.client_addr());
        Broker::assemble(settings, group, view, waiters, Arc::new(Metrics::default()))
    }

    /// Runs the replica and its clients until the simulation crashes or restarts the host.
    async fn run(self: Arc<Self>, world: World) {
        let failure = match self.serve(&world).await {
            Ok(()) => return pending().await,
            Err(failure) => failure,
        };
        let event = format_args!("stops: {}", failure.text);
        world.journal.note(format_args!("node {}", self.id), event);
        self.failed(failure);
        pending::<()>().await;
    }

    async fn serve(self: &Arc<Self>, world: &World) -> Result<(), Failure> {
        self.clock.install();
        let store = self.store();
        let waiters = Arc::new(ReceiveWaiters::new(MAX_WAITERS));
        let signals = Signals::new(waiters.clone(), PullWaiters::new(MAX_WAITERS));
        let notifier = signals.clone();
        let machine = Machine::open(store, world.plan.segment_size, move |effects| {
            notifier.dispatch(effects);
        });
        let machine = machine.map_err(|error| Failure { refusal: None, text: chain(&error) })?;
        let state = machine.state();
        let observed = Observed::new(self.clone(), machine, world.replicas.clone());
        let mut config = self.config(&world.plan, &world.cuts);
        if matches!(self.origin, Origin::Standby) {
            join_as_standby(&mut config, &[], &[]).await.map_err(|error| Failure::from(&error))?;
        }
        let platform = config.platform.clone();
        let group = Group::start(config, observed).await.map_err(|error| Failure::from(&error))?;
        self.started(group.clone(), state.clone());
        let view = View::new(state.clone(), group.reader(), group.clock(), signals);
        let broker = self.broker(group.clone(), view, waiters);
        let registration = Registration {
            broker: broker.clone(),
            cluster: CLUSTER.to_owned(),
            node_id: self.id,
            boot_id: rand::random(),
            client_addresses: vec![self.client_addr()],
            name_servers: addresses(),
            platform,
        };
        // Topic changes are never signalled here; a restarted NameServer requests the topics
        // itself.
        let _reports = registration.start(&watch::Sender::new(0).subscribe());
        let clients = Clients::new(self.clone(), group.clone(), state, registration, world.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(follow_leadership(broker.clone(), broker.role()));
        let stopped = clients.spawn(&mut tasks);
        tokio::select! {
            biased;
            failure = group.failed() => Err(Failure::from(&*failure)),
            () = stopped => Ok(()),
        }
    }
}
