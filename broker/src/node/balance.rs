//! Spreads the leaders of broker groups over the machines that they share.
//!
//! Each leader decides for its own group. Leaders take turns in the order of their groups' names,
//! and any leader change restarts the turns, so they move one at a time. A move needs a difference
//! of two, so each one makes the spread more even and the moves end.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use gateway_core::{Directory, RemoteDirectory, admin::NodeAdmin, transport::Transport};
use proto::ErrorChain;
use proto::{BrokerName, address::split_address, admin::BrokerStatsRequest};
use raft::NodeId;
use tokio::time::{Instant, sleep};
use tonic::Request;
use tracing::{info, warn};

use crate::{operations::Broker, operations::broker::MACHINE_ID};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leaders must be unchanged before the first turn.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const TURN: Duration = Duration::from_secs(3);
/// The time until a leader's next turn, if nothing changes.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default, PartialEq)]
struct Leaders {
    /// The other broker groups, with the term and the address of their leaders.
    others: Vec<(BrokerName, u64, String)>,
    /// The replicas that could lead this group instead.
    alternatives: Vec<NodeId>,
}

struct Location {
    host: String,
    /// The same in all containers of a machine; `None` if the broker did not report it.
    machine_id: Option<String>,
    leads: Option<bool>,
}

/// Runs until dropped, and works while this node leads.
pub(super) async fn run(
    broker: Arc<Broker>,
    directory: Arc<RemoteDirectory>,
    transport: Transport,
) {
    let nodes = NodeAdmin::new(transport);
    let mut seen = Leaders::default();
    let mut turn_at = Instant::now();
    loop {
        sleep(CHECK_INTERVAL).await;
        let current = leaders(&broker, &directory).await;
        if current != seen {
            let earlier = current.others.iter().filter(|(name, ..)| name < broker.name());
            turn_at = Instant::now() + SETTLE_TIME + earlier.map(|_| TURN).sum::<Duration>();
            seen = current;
        }
        if seen.alternatives.is_empty() || Instant::now() < turn_at {
            continue;
        }
        turn_at += REPEAT_INTERVAL;
        let Some(to) = successor(&broker, &nodes, &seen).await else { continue };
        broker.traffic.record_traffic().await;
        if leaders(&broker, &directory).await == seen {
            match broker.replica.group.transfer_leader(Some(to)).await {
                Ok(leader) => info!(%leader, "leadership transferred by raft.balance_leaders"),
                Err(error) => {
                    info!(%to, error = %ErrorChain(&error), "failed to balance leaders; retrying later");
                }
            }
        }
    }
}

async fn leaders(broker: &Broker, directory: &RemoteDirectory) -> Leaders {
    let names = directory.groups().into_iter().filter(|name| name != broker.name());
    let others: Vec<_> = names
        .filter_map(|name| directory.group(&name))
        .filter_map(|group| Some((group.broker_name.clone(), group.term, group.leader.clone()?)))
        .collect();
    if others.is_empty() {
        return Leaders::default();
    }
    Leaders { others, alternatives: broker.replica.group.alternative_leaders().await }
}

async fn successor(broker: &Broker, nodes: &NodeAdmin, leaders: &Leaders) -> Option<NodeId> {
    let status = broker.replica.group.status();
    let replica = |id: NodeId| {
        let member = status.members.iter().find(|member| member.node_id == id);
        async move { Some((id, locate(nodes, &member?.client_addr).await)) }
    };
    let (own, alternatives, others) = tokio::join!(
        replica(status.node_id),
        join_all(leaders.alternatives.iter().copied().map(replica)),
        join_all(leaders.others.iter().map(|(_, _, address)| locate(nodes, address))),
    );
    choose(&own?.1, &alternatives.into_iter().flatten().collect::<Vec<_>>(), &others)
}

async fn locate(nodes: &NodeAdmin, address: &str) -> Location {
    let mut request = Request::new(BrokerStatsRequest {});
    request.set_timeout(CALL_TIMEOUT);
    let stats = nodes.broker_stats(address, request).await.inspect_err(|status| {
        let error = status.message();
        warn!(%address, error, "cannot reach a broker at its advertised address; leaders may stay unbalanced");
    });
    let stats = stats.ok().map(tonic::Response::into_inner);
    let entry = stats.iter().flat_map(|stats| &stats.runtime).find(|entry| entry.key == MACHINE_ID);
    Location {
        host: split_address(address).map_or(address, |(host, _)| host).to_owned(),
        machine_id: entry.map(|entry| entry.value.clone()),
        leads: stats.map(|stats| stats.leads),
    }
}

/// The alternative beside the fewest leaders, if that is fewer than beside `own`.
fn choose(
    own: &Location,
    alternatives: &[(NodeId, Location)],
    leaders: &[Location],
) -> Option<NodeId> {
    // The directory is out of date, or a leader's machine is unknown.
    if leaders.iter().any(|leader| leader.leads != Some(true)) {
        return None;
    }
    let reachable = alternatives.iter().filter(|(_, location)| location.leads.is_some());
    let better = reachable.filter_map(|(id, other)| {
        // Hosts stand in where ids are missing, or do not tell the two replicas apart.
        let by_id = other.machine_id != own.machine_id
            && leaders.iter().chain([own, other]).all(|location| location.machine_id.is_some());
        let count = |at: &Location| {
            let shares = |location: &&Location| {
                if by_id { location.machine_id == at.machine_id } else { location.host == at.host }
            };
            leaders.iter().filter(shares).count()
        };
        (count(other) < count(own)).then(|| (count(other), *id))
    });
    better.min().map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From `HOST` or `HOST@MACHINE`.
    fn at(text: &str) -> Location {
        let mut parts = text.split('@').map(str::to_owned);
        Location { host: parts.next().unwrap(), machine_id: parts.next(), leads: Some(true) }
    }

    /// The choice of node 1.
    fn choice([own, two, three]: [&str; 3], leaders: &[Location]) -> Option<u64> {
        choose(&at(own), &[(NodeId(2), at(two)), (NodeId(3), at(three))], leaders)
            .map(|chosen| chosen.0)
    }

    #[test]
    fn a_leader_moves_only_if_the_spread_gets_more_even() {
        assert_eq!(choice(["x", "y", "z"], &["x", "y"].map(at)), Some(3));
        assert_eq!(choice(["x", "y", "z"], &["x", "y", "z"].map(at)), None);
        assert_eq!(choice(["x", "y", "z"], &["w", "w"].map(at)), None);
        assert_eq!(choice(["x@m"; 3], &["x@m", "x@m"].map(at)), None);
    }

    #[test]
    fn a_replica_with_an_unreachable_client_address_is_not_chosen() {
        let mistyped = Location { leads: None, ..at("y") };
        assert_eq!(choose(&at("x"), &[(NodeId(2), mistyped)], &[at("x")]), None);
    }

    #[test]
    fn pods_are_counted_by_machine() {
        let pods = ["a1@x", "a2@y", "a3@z"];
        assert_eq!(choice(pods, &["b3@x", "c1@y"].map(at)), Some(3));
        assert_eq!(choice(pods, &["b3@x", "c1"].map(at)), None);
    }

    #[test]
    fn nothing_moves_unless_every_leader_confirms_its_role() {
        for leads in [None, Some(false)] {
            assert_eq!(choice(["x", "y", "z"], &[at("x"), Location { leads, ..at("y") }]), None);
        }
    }
}
