//! Decides from the attempts of several nodes whether a replica's advertised address is in doubt.

use proto::admin::{AddressProbe, ReplicaInfo, UnreachedAddress};

use crate::MemberView;

/// The attempts to reach `member`, if one has failed although it seems to run. `own_attempt` is
/// that of this access point.
pub(super) fn find(
    member: &MemberView,
    own_attempt: Option<AddressProbe>,
    replicas: &[ReplicaInfo],
) -> Option<UnreachedAddress> {
    let reported = replicas.iter().flat_map(|replica| &replica.probes);
    let reported = reported
        .filter(|probe| probe.node_id == member.node_id && probe.address == member.client_address);
    let probes: Vec<AddressProbe> = own_attempt.into_iter().chain(reported.cloned()).collect();

    let is_reached = probes.iter().any(|probe| probe.problem.is_empty());
    let any_responds = replicas.iter().any(|replica| replica.build.is_some());
    let is_evidence = |failed: &AddressProbe| match failed.from_node_id {
        // The replicas know better whether a node runs: a registration outlasts a crash.
        0 => member.alive && !any_responds,
        // Behind NAT, a node may be the only one that cannot reach its address.
        id if id == member.node_id => !is_reached,
        _ => true,
    };
    if !probes.iter().filter(|probe| !probe.problem.is_empty()).any(is_evidence) {
        return None;
    }

    let mut unreached = UnreachedAddress { node_id: member.node_id, ..Default::default() };
    unreached.address.clone_from(&member.client_address);
    unreached.probes = probes;
    Some(unreached)
}
