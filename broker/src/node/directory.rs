//! Publishes this node's own broker group to its access point, with or without NameServers.

use std::{sync::Arc, time::Duration};

use gateway_core::{GroupView, MemberView, RemoteDirectory};
use raft::Status;

use super::route_feed::RouteFeed;
use crate::{operations::Broker, operations::catalog::member};

/// Poll interval, because members announce their client addresses asynchronously.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Publishes changes of the group and its topics to the directory. Runs until dropped.
pub(crate) async fn publish_group(
    broker: Arc<Broker>,
    cluster: String,
    directory: Arc<RemoteDirectory>,
) {
    let mut role = broker.role();
    let mut topics = broker.view().topics_changed();
    let mut feed = RouteFeed::default();
    loop {
        let status = broker.replica.status();
        // A node that is not a member yet knows less about the group than any other source.
        if !status.waits_to_be_added {
            directory.observe_group(group_view(&broker, &cluster, &status));
        }
        directory.update_topics(feed.read(broker.view()).0);
        tokio::select! {
            Ok(()) = role.changed() => (),
            Ok(()) = topics.changed() => (),
            () = tokio::time::sleep(POLL_INTERVAL) => (),
        }
    }
}

/// This node's view of the group. It reports itself as leader only once it has caught up, because
/// it serves no requests before.
fn group_view(broker: &Broker, cluster: &str, status: &Status) -> GroupView {
    let own = status.node_id;
    let leader_id = status.leader.filter(|id| *id != own || status.role.is_leader());
    let members: Vec<MemberView> = status.members.iter().map(member).collect();
    let leader = members
        .iter()
        .find(|member| Some(member.node_id) == leader_id.map(|id| id.0))
        .map(|member| member.client_address.clone())
        .filter(|address| !address.is_empty());
    GroupView {
        cluster: cluster.to_owned(),
        broker_name: broker.name().clone(),
        group_id: status.group_id.map(|id| id.to_string()).unwrap_or_default(),
        term: status.term.0,
        leader_id: leader_id.map(|id| id.0),
        leader,
        members,
    }
}
