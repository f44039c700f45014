//! Asks every replica of a broker group for its build and settings, and compares them.

use std::time::Duration;

use futures::future::join_all;
use proto::{
    BrokerName,
    admin::{
        BrokerStatsRequest, BuildInfo, DescribeReplicasRequest, DescribeReplicasResponse, Error,
        ReplicaComparison, ReplicaInfo, admin_client::AdminClient,
    },
    hop,
    internal::differences,
    limits::GRPC_BYTES,
};
use tokio::time::timeout;
use tonic::{Code, Request, Status, transport::Channel};

use super::{Fanout, fanout::chosen};
use crate::{Caller, MemberView, auth::Access, forward::channels::Lane};

/// A replica that takes longer is reported as unknown, so that it does not delay the others.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(1);
const EARLIER_RELEASE: &str = "releases before 0.1.3 do not report their settings";

impl Fanout {
    pub(super) async fn compare_replicas(
        &self,
        caller: &Caller,
        request: DescribeReplicasRequest,
    ) -> Result<DescribeReplicasResponse, Error> {
        let named = Some(request.broker_name).filter(|name| !name.is_empty());
        let groups = chosen(&self.groups(caller).await?, named.as_slice())?;
        let mut response = DescribeReplicasResponse::default();
        response.groups =
            join_all(groups.iter().map(|group| self.compare_group(caller, group))).await;
        Ok(response)
    }

    async fn compare_group(&self, caller: &Caller, name: &BrokerName) -> ReplicaComparison {
        let group = self.forwarder.directory.group(name);
        let members = group.iter().flat_map(|group| &group.members);
        let replicas: Vec<_> = members.map(|member| self.describe(caller, name, member)).collect();
        let mut comparison = ReplicaComparison::default();
        comparison.broker_name = name.to_string();
        comparison.replicas = join_all(replicas).await;
        comparison.differences = differences::find(&comparison.replicas);
        comparison
    }

    async fn describe(
        &self,
        caller: &Caller,
        name: &BrokerName,
        member: &MemberView,
    ) -> ReplicaInfo {
        let address = &member.client_address;
        let channels = &self.forwarder.channels;
        let call = async {
            let channel = channels.get(address, Lane::Unary).await;
            let channel = channel.map_err(|_| Status::unavailable("cannot connect"))?;
            describe_node(channel, caller, name).await
        };
        let described = timeout(REPLICA_TIMEOUT, Box::pin(call)).await;
        let problem = match described {
            _ if address.is_empty() => "its client address is not known".to_owned(),
            Ok(Ok(replica)) if replica.node_id == member.node_id => return replica,
            Ok(Ok(other)) => format!("{address}: node {} responds", other.node_id),
            Ok(Err(status)) => format!("{address}: {}", status.message()),
            Err(_) => format!("{address}: no response within {REPLICA_TIMEOUT:?}"),
        };
        // It may be stalled, or lead through a balancer to another node.
        channels.drop_connection(address, Lane::Unary);
        let mut unknown = ReplicaInfo::default();
        unknown.node_id = member.node_id;
        unknown.problem = problem;
        unknown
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
    let groups = match client.describe_replicas(request).await {
        Err(status) if status.code() == Code::Unimplemented => {
            return describe_earlier_release(client).await;
        }
        response => response?.into_inner().groups,
    };
    let own = groups.into_iter().find(|group| group.broker_name == name.as_str());
    own.and_then(|mut group| group.replicas.pop())
        .ok_or_else(|| Status::not_found("a node of another broker group responds"))
}

/// Calls as this node and not for the user, because any user may see a version.
async fn describe_earlier_release(mut client: AdminClient<Channel>) -> Result<ReplicaInfo, Status> {
    let stats = client.broker_stats(BrokerStatsRequest {}).await?.into_inner();
    let version = stats.runtime.iter().find(|entry| entry.key == "brokerVersionDesc");
    let mut replica = ReplicaInfo::default();
    replica.node_id = stats.node_id;
    replica.build = version.map(|entry| {
        let mut build = BuildInfo::default();
        build.version = entry.value.trim_start_matches("RaftMQ ").to_owned();
        build
    });
    replica.problem = EARLIER_RELEASE.to_owned();
    Ok(replica)
}
