//! The reads that a broker serves from its own replica, as far as they concern its broker group.

use proto::{
    BrokerName,
    admin::{
        ClusterStatusRequest, ClusterStatusResponse, QueryMessagesRequest, QueryMessagesResponse,
        admin_server::Admin,
    },
};
use tonic::{Request, Response, Status};

use super::{AdminFanout, fanout::caller};

/// The status of all groups: this node's own from its local state, the others from the directory.
pub(super) async fn cluster_status(
    local: &dyn Admin,
    fanout: &AdminFanout,
    request: Request<ClusterStatusRequest>,
) -> Result<Response<ClusterStatusResponse>, Status> {
    let caller = caller(&request);
    let own = local.cluster_status(request).await?.into_inner();
    if own.error.is_some() {
        return Ok(Response::new(own));
    }
    let all = fanout.group_statuses(&caller);
    let is_own = |name: &str| own.groups.iter().any(|group| group.broker_name == name);
    let others = all.into_iter().filter(|group| !is_own(&group.broker_name));
    let mut groups: Vec<_> = others.chain(own.groups.iter().cloned()).collect();
    groups.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
    Ok(Response::new(ClusterStatusResponse { error: None, groups }))
}

/// Serves this node's own group locally where possible, instead of querying its leader.
pub(super) async fn query_messages(
    local: &dyn Admin,
    fanout: &AdminFanout,
    request: Request<QueryMessagesRequest>,
) -> Result<Response<QueryMessagesResponse>, Status> {
    let own = query_local(local, request.get_ref()).await?;
    let caller = caller(&request);
    let result = fanout.query(&caller, request.into_inner(), own).await;
    let failed = |error| QueryMessagesResponse { error: Some(error), ..Default::default() };
    Ok(Response::new(result.unwrap_or_else(failed)))
}

/// This node's broker group and its local query result. `None` if the leader must be queried.
async fn query_local(
    local: &dyn Admin,
    request: &QueryMessagesRequest,
) -> Result<Option<(BrokerName, QueryMessagesResponse)>, Status> {
    let own = local.cluster_status(Request::new(ClusterStatusRequest {})).await?;
    let own = own.into_inner().groups.into_iter().find_map(|g| g.broker_name.parse().ok());
    let Some(own): Option<BrokerName> = own else { return Ok(None) };
    if !request.broker_name.is_empty() && request.broker_name != own.as_str() {
        return Ok(None);
    }
    let response = local.query_messages(Request::new(request.clone())).await;
    let response =
        response.ok().map(Response::into_inner).filter(|response| response.error.is_none());
    Ok(response.map(|response| (own, response)))
}
