//! Asks a region's replicas to begin a new history, for promoteStandby and resumeRegion.

use anyhow::Result;
use futures::future::join_all;
use proto::standby_rpc::{PromoteRequest, PromoteResponse};

use super::groups::{Group, Replica, change_request};
use crate::admin::session::Session;
use crate::admin::session::nodes::{self, Node};
use crate::failure::Failure;

/// How often the request may be sent on to a replica with a longer log.
const MAX_REDIRECTS: usize = 8;

#[derive(Debug, Clone, Copy)]
pub(super) struct Takeover {
    /// It calls off a failover, and does not make one.
    pub(super) resumes: bool,
    pub(super) force: bool,
    pub(super) dry_run: bool,
}

impl Takeover {
    /// Asks `first`, and then each replica that it is sent on to. Returns the leader. A dry run
    /// returns 0, unless there is nothing to do.
    pub(super) async fn ask(
        self,
        session: &Session,
        group: &Group,
        first: &Replica,
    ) -> Result<u64, Failure> {
        let mut replica = first.clone();
        for _ in 0..MAX_REDIRECTS {
            let response = self.ask_one(session, &replica).await?;
            if response.longer_node_id == 0 {
                return Ok(response.leader_id);
            }
            replica = find(session, group, &replica, response.longer_node_id).await?;
        }
        Err(Failure::NotDone(format!("{}: the replicas' logs keep growing", group.name)))
    }

    async fn ask_one(
        self,
        session: &Session,
        replica: &Replica,
    ) -> Result<PromoteResponse, Failure> {
        let message = PromoteRequest { force: self.force, dry_run: self.dry_run };

        let response = replica.call(|mut client| async move {
            let request = change_request(session, message);
            if self.resumes { client.resume(request).await } else { client.promote(request).await }
        });
        response.await
    }
}

/// The replica with the longest log that is known to be in the NameServer's region. A superseded
/// one comes before a standby, which has none of the region's own messages.
pub(super) async fn any_replica(session: &Session, group: &Group) -> Result<Replica, Failure> {
    let listed = group.superseded().next().or(group.replicas.first());
    let mut listed_ids =
        group.replicas.iter().map(|replica| &replica.node.node_id).chain(group.unreachable.keys());
    let is_active_here = listed_ids.all(|id| group.is_active_member(*id));

    let members = if is_active_here { group.active.members.as_slice() } else { &[] };
    let reached =
        members.iter().map(|member| Replica::reach(session, Node::of(&group.active, member)));
    let longest = join_all(reached).await.into_iter().flatten().max_by_key(Replica::last);

    longest.or_else(|| listed.cloned()).ok_or_else(|| {
        let text = format!(
            "{}: no replica responds in this region. {}",
            group.name,
            group.why_unreachable()
        );
        Failure::NotDone(text.trim_end_matches(['.', ' ']).to_owned())
    })
}

/// The replica that `peer` has named. The NameServer may not list it, or list it as active.
async fn find(
    session: &Session,
    group: &Group,
    peer: &Replica,
    id: u64,
) -> Result<Replica, Failure> {
    if let Some(listed) = group.replicas.iter().find(|replica| replica.node.node_id == id) {
        return Ok(listed.clone());
    }

    let broker = &group.name;
    let failed = |why: String| {
        Failure::NotDone(format!("{broker}: node {id} has the longest log, but {why}"))
    };
    let mut known =
        peer.status.view.iter().flat_map(|view| view.standbys.iter().chain(&view.active));
    let known = known.find(|member| member.node_id == id);
    let registered = nodes::nodes(&group.active).find(|node| node.node_id == id);
    let node = registered.or_else(|| Some(Node::at(broker, id, &known?.client_address)));
    let node = node.ok_or_else(|| failed("its address is unknown".to_owned()))?;
    Replica::reach(session, node).await.map_err(|error| failed(format!("{error:#}")))
}
