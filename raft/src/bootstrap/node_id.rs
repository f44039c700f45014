//! Chooses a node's id before it starts: the data directory's, a founder's, or a new one from the
//! leader.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proto::address::split_address;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use super::identity::{self, Identity, SyncStatus};
use super::join::{JoinClient, JoinOutcome, RETRY_INTERVAL, log_periodically};
use crate::membership::change::join_handler::JoinAs;
use crate::membership::members_file;
use crate::network::auth::Credentials;
use crate::network::hello::{HelloReply, hello_anonymously};
use crate::network::links::Links;
use crate::replica::local::LocalNode;
use crate::{Config, Error, NodeId, Refusal};

const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// Completes a configuration whose `node_id` is 0, or is that of a node that lost its data.
///
/// With `auto_replace`, an empty node whose group exists waits for a leader, and stores the new id
/// that it gets. [`Config::startup`] reports that wait, which ends only with a quorum.
///
/// # Errors
/// The node's entry in the peer list is unknown, the data directory cannot be used, or the leader
/// refuses the node.
pub async fn resolve_node_id(config: &mut Config, auto_replace: bool) -> Result<(), Error> {
    let is_given = config.node_id != NodeId::UNASSIGNED;
    if is_given && !auto_replace {
        return Ok(());
    }
    if !is_given {
        config.node_id = founder_id(config).unwrap_or(NodeId::UNASSIGNED);
    }
    if let Some(stored) = identity::read_either(&config.data_dir)? {
        if stored.joined && !is_listed(config, stored.node) {
            join_as(config, stored.node);
            if config.join.is_empty() {
                // The list names this node alone, so there is no seed.
                config.peers.extend(config.raft_addr.clone().map(|own| (stored.node, own)));
            }
        } else if config.node_id == NodeId::UNASSIGNED {
            config.node_id = stored.node;
        }
        return Ok(());
    }
    config.validate()?;
    // Refuses a log that has no identity.
    Identity::load(config)?;
    let needs_id = if config.join.is_empty() {
        auto_replace && !peers_with_data(config).await.is_empty()
    } else {
        !is_given
            || matches!(
                ask_leader(config, &client_of(config)).await,
                Err(Refusal::MustNotJoin { .. })
            )
    };
    if !needs_id {
        return Ok(());
    }
    join_as(config, NodeId::UNASSIGNED);
    let client = client_of(config);
    store_new_identity(config, &client).await
}

/// Makes a node without data a standby of the group at `seeds`, and stores the id that it gets: its
/// own, if that was never used. Does nothing if it has data. [`resolve_node_id`] must follow, with
/// `auto_replace`. If the leader is one of `region_peers`, the node waits to be added as a learner.
///
/// # Errors
/// As [`resolve_node_id`].
pub async fn join_as_standby(
    config: &mut Config,
    seeds: &[String],
    region_peers: &[String],
) -> Result<(), Error> {
    if let Some(stored) = identity::read_either(&config.data_dir)? {
        // A sole founder that restarts before its first entry knows no other address.
        let is_unlisted = stored.joined && !config.peers.contains_key(&stored.node);
        if is_unlisted && members_file::load(&config.data_dir).is_empty() {
            config.join.extend_from_slice(seeds);
        }
        return Ok(());
    }
    // Refuses a log that has no identity.
    Identity::load(config)?;
    let wanted = config.node_id;
    if wanted == NodeId::UNASSIGNED {
        config.node_id = founder_id(config).unwrap_or(NodeId::UNASSIGNED);
    }
    config.join.splice(..0, seeds.iter().cloned());
    join_as(config, wanted);
    config.validate()?;

    let region_peers = region_peers.to_vec();
    let client = JoinClient { join_as: JoinAs::Standby, region_peers, ..client_of(config) };
    store_new_identity(config, &client).await
}

async fn store_new_identity(config: &mut Config, client: &JoinClient) -> Result<(), Error> {
    let identity = ask_leader(config, client).await?;
    let path = config.data_dir.clone();
    std::fs::create_dir_all(&path).map_err(|source| Error::Io {
        action: "create",
        path,
        source,
    })?;
    identity.store(&config.data_dir)?;
    tracing::info!(node = %identity.node, "the data directory is empty; joining under a new id");
    config.node_id = identity.node;
    Ok(())
}

/// Whether the peer list's entry with this id stands for the node that joined under it. A list that
/// was extended later may use the same number for another address.
fn is_listed(config: &Config, joined: NodeId) -> bool {
    config.peers.get(&joined).is_some_and(|listed| {
        [joined, NodeId::UNASSIGNED].contains(&config.node_id)
            || members_file::load(&config.data_dir).get(&joined) == Some(listed)
    })
}

/// The node's id, if it would take part in a new group: it has no data, and no peer that responds
/// has any, except from a restore that has not been used yet.
///
/// # Errors
/// The configuration or the data directory cannot be used.
pub async fn bootstrap_node_id(config: &Config) -> Result<Option<NodeId>, Error> {
    if !config.join.is_empty() || identity::read_either(&config.data_dir)?.is_some() {
        return Ok(None);
    }
    let mut config = config.clone();
    if config.node_id == NodeId::UNASSIGNED {
        config.node_id = founder_id(&config).unwrap_or(NodeId::UNASSIGNED);
    }
    config.validate()?;
    let is_new = peers_with_data(&config).await.iter().all(|peer| peer.newly_restored);
    Ok(is_new.then_some(config.node_id))
}

/// The only entry of the peer list that has this node's Raft address, or else its client host.
pub fn founder_id(config: &Config) -> Option<NodeId> {
    let only = |fits: &dyn Fn(&str) -> bool| {
        let mut found = config.peers.iter().filter(|(_, addr)| fits(addr)).map(|(id, _)| *id);
        found.next().filter(|_| found.next().is_none())
    };
    let own = config.raft_addr.as_deref().or(config.listen.as_deref());
    let host = |addr: &str| split_address(addr).map(|(host, _)| host.to_ascii_lowercase());
    only(&|addr| Some(addr) == own)
        .or_else(|| only(&|addr| host(addr) == host(&config.client_addr)))
        .or_else(|| only(&|_| true))
}

/// Makes this the configuration of a node that joins as `node`, at the same address.
fn join_as(config: &mut Config, node: NodeId) {
    let mut peers = std::mem::take(&mut config.peers);
    let own = peers.remove(&config.node_id).or(config.raft_addr.take());
    let stored = || members_file::load(&config.data_dir).remove(&node);
    config.raft_addr = own.or_else(|| stored().filter(|_| config.join.is_empty()));
    config.listen = config.listen.take().or_else(|| config.raft_addr.clone());
    config.join.extend(peers.into_values());
    config.node_id = node;
}

/// The responses of the peers that hold the data of a group of this name.
async fn peers_with_data(config: &Config) -> Vec<HelloReply> {
    ask_peers(config)
        .await
        .into_iter()
        .map(|(_, reply)| reply)
        .filter(|reply| reply.from.formed)
        .collect()
}

/// The peers of this broker name that respond, by their address. Those of an old release count too,
/// because their data must prevent a bootstrap or a restore.
pub(crate) async fn ask_peers(config: &Config) -> Vec<(String, HelloReply)> {
    let mut anonymous = config.clone();
    join_as(&mut anonymous, NodeId::UNASSIGNED);
    let client = client_of(&anonymous);
    let replies = client.seeds.iter().map(async |addr| {
        let link = client.links.to_address(addr);
        link.resolve().await;
        let reply = timeout(HELLO_TIMEOUT, hello_anonymously(&link)).await;
        Some((
            addr.clone(),
            reply.ok()?.ok().filter(|reply| reply.from.broker_name == config.broker_name)?,
        ))
    });
    join_all(replies).await.into_iter().flatten().collect()
}

/// Sends join requests until a leader decides, and returns the identity that it admitted.
async fn ask_leader(config: &Config, client: &JoinClient) -> Result<Identity, Refusal> {
    let mut last_logged = None;
    let mut reason = "no response yet".to_owned();
    loop {
        let status =
            format!("the data directory is empty, and no leader admits this node: {reason}");
        let _waiting = config.startup.wait_for(status);
        match client.try_members().await {
            JoinOutcome::Admitted(group, node) => {
                let broker_name = config.broker_name.clone();
                let synced = SyncStatus::Always;
                return Ok(Identity {
                    broker_name,
                    group,
                    node,
                    joined: true,
                    has_log: false,
                    synced,
                });
            }
            JoinOutcome::Refused(refusal) => return Err(refusal),
            JoinOutcome::Undecided(why) => reason = why,
        }
        log_periodically(&mut last_logged, || {
            tracing::warn!(%reason, "the data directory is empty; waiting for a leader with a quorum");
        });
        sleep(RETRY_INTERVAL).await;
    }
}

fn client_of(config: &Config) -> JoinClient {
    let local = Arc::new(LocalNode::new(config, None));
    let secret = config.secret.clone();
    let group = local.group.clone();
    let credentials = Credentials::new(config.node_id, &config.broker_name, secret, group);
    let links = Links::new(
        credentials.clone(),
        local.releases.clone(),
        config.platform.clone(),
        Handle::current(),
    );
    let seeds = config.join.clone();
    let segment_size = config.segment_size;
    JoinClient {
        local,
        links: Arc::new(links),
        credentials,
        seeds,
        segment_size,
        join_as: JoinAs::Learner,
        region_peers: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(peers: &[&str], listen: Option<&str>, client: &str) -> Option<u64> {
        let peers = (1..).map(NodeId).zip(peers.iter().map(ToString::to_string)).collect();
        let mut config = Config::new(NodeId::UNASSIGNED, "broker-a", peers, client, "");
        config.listen = listen.map(str::to_owned);
        founder_id(&config).map(|id| id.0)
    }

    #[test]
    fn a_founder_takes_the_id_of_its_address_and_never_guesses() {
        assert_eq!(id(&["a:1", "b:1", "c:1"], Some("0.0.0.0:1"), "B:8081"), Some(2));
        assert_eq!(id(&["a:1", "a:2", "a:3"], Some("a:3"), "a:8081"), Some(3));
        assert_eq!(id(&["a:1"], None, "b:8081"), Some(1));
        assert_eq!(id(&["a:1", "a:2", "b:1"], None, "a:8081"), None);
        assert_eq!(id(&["a:1", "b:1", "c:1"], None, "d:8081"), None);
    }
}
