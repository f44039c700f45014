//! The health check of the addresses that brokers advertise.

use proto::admin::{AddressProbe, ReplicaComparison, UnreachedAddress};

use super::checks::{Check, Level, UNKNOWN};
use crate::locale::{text, tr};

/// `None` while no attempt to reach a running replica has failed.
pub(super) fn check(groups: &[ReplicaComparison]) -> Option<Check> {
    let mut all = groups.iter().flat_map(|group| &group.unreached).peekable();
    all.peek()?;

    let summary = all.any(|unreached| !is_own_word(unreached)).then(|| tr("not reached"));
    let mut check = Check::new("Advertised addresses", summary, UNKNOWN);
    for group in groups {
        for unreached in &group.unreached {
            report(&mut check, &group.broker_name, unreached);
        }
    }
    Some(check)
}

/// Whether only the node itself has tried.
fn is_own_word(unreached: &UnreachedAddress) -> bool {
    unreached.probes.iter().all(|probe| probe.from_node_id == unreached.node_id)
}

fn report(check: &mut Check, broker: &str, unreached: &UnreachedAddress) {
    let UnreachedAddress { node_id, address, probes, .. } = unreached;
    let attempts = Vec::from_iter(probes.iter().map(attempt)).join("; ");

    if is_own_word(unreached) {
        check.report(
            Level::Neutral,
            "**Node {0} of {1} does not reach its own advertised address {2}.** Behind NAT, that address can still be right.",
            &[node_id, &broker, address],
        );
    } else if probes.iter().any(|probe| probe.problem.is_empty()) {
        check.report(
            Level::Warning,
            "**Some nodes do not reach node {0} of {1} at its advertised address {2}.** Check the network. Attempts: {3}.",
            &[node_id, &broker, address, &attempts],
        );
    } else {
        check.report(
            Level::Warning,
            "**Nobody has reached node {0} of {1} at its advertised address {2}.** If it is running, check its setting advertise. Attempts: {3}.",
            &[node_id, &broker, address, &attempts],
        );
    }
}

fn attempt(probe: &AddressProbe) -> String {
    let outcome = if probe.problem.is_empty() { tr("reached") } else { &probe.problem };
    match probe.from_node_id {
        0 => text("from this server: {0}", &[&outcome]).to_string(),
        id => text("from node {0}: {1}", &[&id, &outcome]).to_string(),
    }
}
