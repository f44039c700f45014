//! The members and leaders of broker groups: their status, and changes of them.

use proto::{
    BrokerName,
    admin::{
        ChangeMembershipRequest, ChangeMembershipResponse, ClusterStatusRequest,
        ClusterStatusResponse, Error, GroupStatus, NodeStatus, RaftStatusRequest,
        RaftStatusResponse, TransferLeaderRequest, TransferLeaderResponse,
    },
};

use super::{AdminFanout, calls, fanout::chosen};
use crate::{Caller, GroupView};

impl AdminFanout {
    pub(super) async fn change_members(
        &self,
        caller: &Caller,
        request: ChangeMembershipRequest,
    ) -> Result<ChangeMembershipResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.call::<calls::ChangeMembership>(caller, &group, request).await
    }

    pub(super) async fn raft_status_of(
        &self,
        caller: &Caller,
        request: RaftStatusRequest,
    ) -> Result<RaftStatusResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.call::<calls::RaftStatus>(caller, &group, request).await
    }

    pub(super) async fn transfer_leader(
        &self,
        caller: &Caller,
        request: TransferLeaderRequest,
    ) -> Result<TransferLeaderResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.call::<calls::TransferLeader>(caller, &group, request).await
    }

    pub(super) async fn cluster_status(
        &self,
        caller: &Caller,
        _: ClusterStatusRequest,
    ) -> Result<ClusterStatusResponse, Error> {
        Ok(ClusterStatusResponse { error: None, groups: self.group_statuses(caller) })
    }

    /// The broker groups in the directory, with the addresses for the caller's listener.
    pub(super) fn group_statuses(&self, caller: &Caller) -> Vec<GroupStatus> {
        let directory = &self.forwarder.directory;
        let status = |name: BrokerName| match directory.group(&name) {
            Some(group) => group_status(&group, caller.listener),
            // Known only from the placement that another group reports.
            None => GroupStatus { broker_name: name.to_string(), ..GroupStatus::default() },
        };
        directory.groups().into_iter().map(status).collect()
    }

    pub(super) async fn one_group(&self, caller: &Caller, name: &str) -> Result<BrokerName, Error> {
        let groups = self.groups(caller).await?;
        let mut chosen = chosen(&groups, &[name.to_owned()])?;
        Ok(chosen.pop().expect("one name gives one group"))
    }
}

fn group_status(group: &GroupView, listener: usize) -> GroupStatus {
    let members = group.members.iter().map(|member| NodeStatus {
        node_id: member.node_id,
        raft_address: member.raft_address.clone(),
        client_address: member.address_at(listener).to_owned(),
        voter: member.voter,
    });
    GroupStatus {
        cluster: group.cluster.clone(),
        broker_name: group.broker_name.to_string(),
        group_id: group.group_id.clone(),
        term: group.term,
        leader_id: group.leader_id.unwrap_or(0),
        members: members.collect(),
        flush: String::new(),
        down_node_ids: group.members.iter().filter(|m| !m.alive).map(|m| m.node_id).collect(),
    }
}
