//! Keeps an empty node from bootstrapping a second broker group when `raft_peers` lists only some
//! members of the first, as after a StatefulSet was scaled down. Only NameServers know the others.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use proto::limits::GRPC_BYTES;
use proto::registry::registry_client::RegistryClient;
use proto::registry::{GroupRoute, SnapshotRequest};
use raft::NodeId;
use tokio::time::timeout;
use tonic::transport::Endpoint;
use tracing::warn;

use crate::settings::Config;

const NAME_SERVER_TIMEOUT: Duration = Duration::from_secs(3);

/// Makes `raft` the configuration of a joining node, if it would bootstrap although its address
/// belongs to a broker group with unlisted members.
pub(super) async fn join_if_registered(
    config: &Config,
    raft: &mut raft::Config,
) -> Result<(), raft::Error> {
    let Some(node) = raft::bootstrap_node_id(raft).await? else { return Ok(()) };
    let own = raft.peers[&node].clone();
    let listed: BTreeSet<String> = raft.peers.values().cloned().collect();
    let lookups = config.namesrv.0.iter().map(|at| registered_group(at, &config.cluster, raft));
    let groups = raft.startup.during("asking the NameServers", join_all(lookups)).await;
    let mut unlisted = BTreeSet::new();
    for GroupRoute { members, .. } in groups.into_iter().flatten() {
        if members.iter().any(|member| member.raft_address == own) {
            unlisted.extend(members.into_iter().map(|member| member.raft_address));
        }
    }
    unlisted.retain(|address| !address.is_empty() && !listed.contains(address));
    if unlisted.is_empty() {
        return Ok(());
    }
    warn!(
        ?unlisted,
        "the broker group has members that raft_peers does not list, so this empty node joins them \
         instead of bootstrapping. Start them; or, to give up their data, restart the NameServers \
         and then this node"
    );
    raft.join = listed.into_iter().chain(unlisted).filter(|address| *address != own).collect();
    raft.listen.get_or_insert_with(|| own.clone());
    raft.peers.clear();
    raft.node_id = NodeId(0);
    raft.raft_addr = Some(own);
    Ok(())
}

async fn registered_group(address: &str, cluster: &str, raft: &raft::Config) -> Option<GroupRoute> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    let mut client =
        RegistryClient::new(raft.platform.channel(&endpoint)).max_decoding_message_size(GRPC_BYTES);
    raft.platform.resolve(address).await;
    let snapshot = client.snapshot(SnapshotRequest { cluster: cluster.to_owned() });
    let Ok(Ok(snapshot)) = timeout(NAME_SERVER_TIMEOUT, snapshot).await else {
        warn!(name_server = address, "failed to ask a NameServer whether the broker group exists");
        return None;
    };
    snapshot.into_inner().groups.into_iter().find(|group| group.broker_name == raft.broker_name)
}
