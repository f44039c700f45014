//! Finds replicas that run, but cannot be reached at their advertised address.
//!
//! Each comparison of the replicas calls every peer at that address. A node publishes the outcomes
//! in its own description, so the peer learns of them with its next comparison. None of this affects
//! readiness: behind NAT, an address can be right for clients although no node reaches it.

use std::net::SocketAddr;
use std::time::Duration;

use proto::admin::{AddressProbe, ReplicaComparison};
use proto::differences;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::operations::Broker;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct AddressCheck {
    /// The address to which the first listener is bound.
    listener: SocketAddr,
    /// The attempts of the previous round. A failure counts only if it repeats, because a node that
    /// starts or stops takes part in Raft for a moment without serving.
    previous: Vec<AddressProbe>,
    /// The failures that have been logged, and still last.
    logged: Vec<AddressProbe>,
}

impl AddressCheck {
    pub(super) fn new(listener: SocketAddr) -> Self {
        Self { listener, previous: Vec::new(), logged: Vec::new() }
    }

    /// Publishes this node's attempts, and logs the changes in them and in those of its peers.
    pub(super) async fn update(&mut self, broker: &Broker, comparison: &ReplicaComparison) {
        let own_id = broker.replica.group.status().node_id.0;
        let advertised = &broker.replica.settings.advertised;
        let peers = comparison.replicas.iter().filter(|replica| replica.node_id != own_id);
        let from_peers: Vec<AddressProbe> = peers
            .flat_map(|replica| &replica.probes)
            .filter(|probe| probe.node_id == own_id && probe.address == *advertised)
            .cloned()
            .collect();

        let mut attempts = attempts_at_peers(broker, comparison);
        let is_reached = from_peers.iter().any(|probe| probe.problem.is_empty());
        if !is_reached && *advertised != self.listener.to_string() {
            // A connection would not prove that it leads to this node, so only a failure counts.
            let problem = connect(advertised).await.err();
            attempts.extend(problem.map(|problem| probe(own_id, own_id, advertised, &problem)));
        }

        let mut confirmed = attempts.clone();
        confirmed.retain(|probe| probe.problem.is_empty() || has_failure(&self.previous, probe));
        self.previous = attempts;
        broker.replica.metrics.address_probes.set(confirmed.clone());

        self.log_changes(own_id, [confirmed, from_peers].concat());
    }

    fn log_changes(&mut self, own_id: u64, mut probes: Vec<AddressProbe>) {
        let is_own = |probe: &&AddressProbe| probe.node_id == own_id;
        let (own_failed, own_reached): (Vec<_>, Vec<_>) =
            probes.iter().filter(is_own).partition(|probe| !probe.problem.is_empty());
        if let Some(new) = own_failed.iter().find(|probe| !has_failure(&self.logged, probe)) {
            let mut ids: Vec<u64> = own_failed.iter().map(|probe| probe.from_node_id).collect();
            ids.sort_unstable();
            warn!(
                address = new.address,
                error = new.problem,
                "this broker is not reached at its advertised address from {}; clients may fail \
                 too. Check the setting advertise, unless the address works only from outside",
                differences::nodes(&ids)
            );
        }
        let had_failed = self.logged.iter().any(|probe| probe.node_id == own_id);
        if had_failed && own_failed.is_empty() && !own_reached.is_empty() {
            info!("this broker is reached at its advertised address again");
        }

        probes.retain(|probe| !probe.problem.is_empty());
        for new in probes.iter().filter(|probe| probe.node_id != own_id) {
            if !has_failure(&self.logged, new) {
                warn!(
                    peer = new.node_id,
                    address = new.address,
                    error = new.problem,
                    "a peer is up, but this node does not reach its advertised address; requests \
                     cannot be forwarded to it"
                );
            }
        }
        self.logged = probes;
    }
}

/// The outcome of the comparison's call to each peer that is up according to Raft.
fn attempts_at_peers(broker: &Broker, comparison: &ReplicaComparison) -> Vec<AddressProbe> {
    let status = broker.replica.group.status();
    let health = broker.replica.group.health().borrow().clone();
    let peers = status.members.iter().filter(|member| member.node_id != status.node_id);

    let attempt = |member: &raft::Member| {
        let id = member.node_id.0;
        let address = &member.client_addr;
        let replica = comparison.replicas.iter().find(|replica| replica.node_id == id)?;
        // With another prefix, the call went to an address that the peer no longer has.
        let problem = match replica.build {
            Some(_) => "",
            None => replica.problem.strip_prefix(&format!("{address}: "))?,
        };
        Some(probe(status.node_id.0, id, address, problem))
    };
    peers.filter(|member| !health.down.contains(&member.node_id)).filter_map(attempt).collect()
}

/// Goes through the network, unlike this node's other connections to itself.
async fn connect(address: &str) -> Result<(), String> {
    match timeout(CONNECT_TIMEOUT, proto::net::connect(address)).await {
        Ok(connected) => connected.map(drop).map_err(|error| error.to_string()),
        Err(_) => Err(format!("no connection within {CONNECT_TIMEOUT:?}")),
    }
}

fn probe(from_node_id: u64, node_id: u64, address: &str, problem: &str) -> AddressProbe {
    let mut probe = AddressProbe { from_node_id, node_id, ..Default::default() };
    address.clone_into(&mut probe.address);
    problem.clone_into(&mut probe.problem);
    probe
}

/// Whether `probes` has a failed attempt between the same nodes as `wanted`, at the same address.
fn has_failure(probes: &[AddressProbe], wanted: &AddressProbe) -> bool {
    probes.iter().any(|probe| {
        !probe.problem.is_empty()
            && probe.from_node_id == wanted.from_node_id
            && probe.node_id == wanted.node_id
            && probe.address == wanted.address
    })
}
