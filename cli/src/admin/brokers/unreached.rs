//! The advertised addresses that nodes have failed to reach, as `clusterList` shows them.

use proto::admin::{AddressProbe, UnreachedAddress};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Unreached<'a> {
    address: &'a str,
    attempts: Vec<Attempt<'a>>,
}

#[derive(Serialize)]
struct Attempt<'a> {
    from_node_id: Option<u64>,
    problem: Option<&'a String>,
}

impl<'a> Unreached<'a> {
    pub(super) fn of(unreached: &'a UnreachedAddress) -> Self {
        let attempt = |probe: &'a AddressProbe| Attempt {
            from_node_id: Some(probe.from_node_id).filter(|id| *id != 0),
            problem: Some(&probe.problem).filter(|problem| !problem.is_empty()),
        };
        Self {
            address: &unreached.address,
            attempts: unreached.probes.iter().map(attempt).collect(),
        }
    }
}

/// A summary, and a line for each node that has tried.
pub(super) fn finding(broker: &str, unreached: &UnreachedAddress) -> Vec<String> {
    let UnreachedAddress { node_id, address, probes, .. } = unreached;
    let attempts = probes.iter().map(|probe| {
        let outcome = if probe.problem.is_empty() { "reached" } else { &probe.problem };
        match probe.from_node_id {
            0 => format!("  from the access point: {outcome}"),
            id => format!("  from node {id}: {outcome}"),
        }
    });
    let target = format!("node {node_id} at its advertised address {address}");

    let summary = if probes.iter().all(|probe| probe.from_node_id == *node_id) {
        format!(
            "{broker}: node {node_id} does not reach its own advertised address {address}; behind \
             NAT, that address can still be right"
        )
    } else if probes.iter().any(|probe| probe.problem.is_empty()) {
        format!("warning: {broker}: some nodes do not reach {target}; check the network")
    } else if probes.iter().all(|probe| probe.from_node_id == 0) {
        format!(
            "warning: {broker}: nobody has reached {target}; check its setting advertise, unless \
             it has just stopped"
        )
    } else {
        format!("warning: {broker}: nobody has reached {target}; check its setting advertise")
    };
    std::iter::once(summary).chain(attempts).collect()
}
