//! Asks every replica of a broker group for its build and settings, and compares them.

use std::time::Duration;

use futures::future::join_all;
use proto::{
    BrokerName,
    admin::{
        AddressProbe, DescribeReplicasRequest, DescribeReplicasResponse, Error, ReplicaComparison,
        ReplicaInfo, admin_client::AdminClient,
    },
    differences, hop,
    limits::GRPC_BYTES,
};
use tokio::time::timeout;
use tonic::{Request, Status, transport::Channel};

use super::{AdminFanout, fanout::chosen, unreached};
use crate::{Caller, MemberView, auth::Access, forward::channels::Lane};

/// A replica that takes longer is reported as unknown, so that it does not delay the others.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);

impl AdminFanout {
    pub(super) async fn compare_replicas(
        &self,
        caller: &Caller,
        request: DescribeReplicasRequest,
    ) -> Result<DescribeReplicasResponse, Error> {
        let named = Some(request.broker_name).filter(|name| !name.is_empty());
        let groups = chosen(&self.groups(caller).await?, named.as_slice())?;
        Ok(DescribeReplicasResponse {
            groups: join_all(groups.iter().map(|group| self.compare_group(caller, group))).await,
            ..Default::default()
        })
    }

    async fn compare_group(&self, caller: &Caller, name: &BrokerName) -> ReplicaComparison {
        let group = self.forwarder.directory.group(name);
        let members = group.as_ref().map_or(&[][..], |group| &group.members);
        let calls: Vec<_> =
            members.iter().map(|member| self.describe(caller, name, member)).collect();
        let outcomes = join_all(calls).await;

        let mut comparison =
            ReplicaComparison { broker_name: name.to_string(), ..Default::default() };
        let mut attempts = Vec::new();
        for (member, outcome) in members.iter().zip(outcomes) {
            attempts.push(self.attempt(member, outcome.as_ref().err()));
            comparison.replicas.push(outcome.unwrap_or_else(|why| unknown(member, &why)));
        }

        comparison.differences = differences::find(&comparison.replicas);
        for (member, attempt) in members.iter().zip(attempts) {
            comparison.unreached.extend(unreached::find(member, attempt, &comparison.replicas));
        }
        comparison
    }

    /// The error says why the member was not reached.
    async fn describe(
        &self,
        caller: &Caller,
        name: &BrokerName,
        member: &MemberView,
    ) -> Result<ReplicaInfo, String> {
        let address = &member.client_address;
        let channels = &self.forwarder.channels;
        let call = async {
            let channel = channels.get(address, Lane::Unary).await;
            let channel = channel.map_err(|_| Status::unavailable("cannot connect"))?;
            describe_node(channel, caller, name).await
        };
        let problem = match timeout(REPLICA_TIMEOUT, Box::pin(call)).await {
            Ok(Ok(replica)) if replica.node_id == member.node_id => return Ok(replica),
            Ok(Ok(other)) => format!("node {} responds", other.node_id),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => format!("no response within {REPLICA_TIMEOUT:?}"),
        };
        // It may be stalled, or lead through a balancer to another node.
        channels.drop_connection(address, Lane::Unary);
        Err(problem)
    }

    /// This node's call of `member`, unless it says nothing about that member's address.
    fn attempt(&self, member: &MemberView, problem: Option<&String>) -> Option<AddressProbe> {
        let address = &member.client_address;
        let is_own = self.forwarder.channels.transport().is_own_address(address);
        if address.is_empty() || is_own && problem.is_none() {
            return None;
        }

        let mut probe = AddressProbe { node_id: member.node_id, ..Default::default() };
        probe.address.clone_from(address);
        probe.problem = problem.cloned().unwrap_or_default();
        Some(probe)
    }
}

fn unknown(member: &MemberView, why: &str) -> ReplicaInfo {
    ReplicaInfo {
        node_id: member.node_id,
        problem: match member.client_address.as_str() {
            "" => "its client address is not known".to_owned(),
            address => format!("{address}: {why}"),
        },
        ..Default::default()
    }
}

/// The description that the node behind `channel` gives of itself.
async fn describe_node(
    channel: Channel,
    caller: &Caller,
    name: &BrokerName,
) -> Result<ReplicaInfo, Status> {
    let mut client = AdminClient::new(channel).max_decoding_message_size(GRPC_BYTES);
    let mut request = Request::new(DescribeReplicasRequest::default());
    hop::mark(request.metadata_mut(), name);
    if let Some(grant) = caller.access.as_ref().and_then(Access::grant) {
        hop::put_grant(request.metadata_mut(), &grant);
    }
    let groups = client.describe_replicas(request).await?.into_inner().groups;
    let own = groups.into_iter().find(|group| group.broker_name == name.as_str());
    own.and_then(|mut group| group.replicas.pop())
        .ok_or_else(|| Status::not_found("a node of another broker group responds"))
}
