//! Simulated NameServers. Their view of the group must have been true at some time, and must
//! converge to the current state.

use std::collections::BTreeMap;
use std::sync::Arc;

use gateway_core::Directory as _;
use gateway_core::transport::Transport;
use namesrv::grpc::RegistryService;
use namesrv::grpc::StandbyService;
use namesrv::state::State;
use parking_lot::{Mutex, MutexGuard};
use proto::registry::registry_server::RegistryServer;
use proto::standby_rpc::standby_registry_server::StandbyRegistryServer;
use raft::Term;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tonic::transport::Server;
use turmoil::Sim;

use crate::node::broker_name;
use crate::platform::listen;
use crate::replicas::Replicas;

const NAMES: [&str; 2] = ["namesrv-1", "namesrv-2"];
const PORT: u16 = 9876;

/// Clones share the servers.
#[derive(Debug, Clone, Default)]
pub(crate) struct NameServers(Arc<Mutex<BTreeMap<&'static str, Arc<State>>>>);

/// The addresses that brokers register with.
pub(crate) fn addresses() -> Vec<String> {
    NAMES.iter().map(|name| format!("{name}:{PORT}")).collect()
}

impl NameServers {
    /// The state of each running NameServer.
    fn running(&self) -> MutexGuard<'_, BTreeMap<&'static str, Arc<State>>> {
        self.0.lock()
    }

    pub(crate) fn start(&self, sim: &mut Sim<'_>) {
        for name in NAMES {
            let servers = self.clone();
            sim.host(name, move || servers.clone().serve(name));
        }
    }

    async fn serve(self, name: &'static str) -> turmoil::Result {
        let state = Arc::new(State::new(rand::random()));
        self.running().insert(name, state.clone());
        let port = listen(PORT).await?;
        let registry =
            Arc::new(RegistryService::new(state.clone(), Arc::default(), Transport::default()));
        let standbys = StandbyRegistryServer::new(StandbyService(registry.clone()));
        let router =
            Server::builder().add_service(RegistryServer::from_arc(registry)).add_service(standbys);
        tokio::select! {
            served = router.serve_with_incoming(port.incoming()) => Ok(served?),
            () = state.expire() => Ok(()),
        }
    }

    /// Restarts a random NameServer, which loses its state.
    pub(crate) fn restart(&self, sim: &mut Sim<'_>, random: &mut StdRng) {
        let name = *NAMES.choose(random).expect("a non-empty list");
        self.running().remove(name);
        sim.crash(name);
        sim.bounce(name);
    }

    /// Checks the leaders that they report against the observed ones.
    pub(crate) fn check_invariants(&self, replicas: &Replicas) {
        let broker = broker_name();
        for (name, state) in &*self.running() {
            let Some(group) = state.directory().group(&broker) else { continue };
            if let Some(leader) = group.leader_id {
                replicas.check_reported_leader(name, Term(group.term), leader);
            }
        }
    }

    /// Whether every NameServer reports this leader, and has its topics.
    pub(crate) fn have_leader(&self, leader: u64) -> bool {
        let broker = broker_name();
        let is_current = |state: &Arc<State>| {
            let group = state.directory().group(&broker);
            group.is_some_and(|group| group.leader_id == Some(leader))
                && !state.directory().view().topics.is_empty()
        };
        let running = self.running();
        running.len() == NAMES.len() && running.values().all(is_current)
    }
}
