//! The admin API of a broker: calls forwarded by another node run locally, and all others fan out
//! to the leaders.

use proto::{
    BrokerName,
    admin::{
        self, ClusterStatusRequest, ClusterStatusResponse, QueryMessagesRequest,
        QueryMessagesResponse, admin_server::Admin,
    },
    hop,
};
use tonic::{Request, Response, Status};

use super::{AdminFanout, Fanout, audit::Audited};
use crate::{
    Directory,
    delegate::{RpcFuture, delegate},
    transport::Transport,
};

/// RPCs that always apply to the node that receives them.
const NODE_LOCAL_RPCS: [&str; 5] = ["Drain", "BrokerStats", "GetConfig", "MakeSnapshot", "Digest"];

/// Routes forwarded calls to `local`, and other calls to the leaders.
#[derive(Debug)]
pub struct AdminSwitch<A, D> {
    local: A,
    fanout: AdminFanout<D>,
}

impl<A: Admin, D: Directory> AdminSwitch<A, D> {
    /// `local` executes calls on this node only. If it is not the leader, it rejects leader-only
    /// calls with [`crate::status::refusal`].
    pub fn new(local: A, directory: D) -> Self {
        Self::with_transport(Transport::default(), local, directory)
    }

    /// Like [`Self::new`], but connects through `transport`.
    pub fn with_transport(transport: Transport, local: A, directory: D) -> Self {
        Self { local, fanout: AdminFanout::with_transport(transport, directory) }
    }
}

/// An [`AdminSwitch`] without its type parameters.
#[derive(Clone, Copy)]
struct Switch<'a> {
    local: &'a dyn Admin,
    fanout: &'a Fanout,
}

impl Switch<'_> {
    /// The status of all groups: this node's own from its local state, the others from the
    /// directory.
    async fn all_groups(
        self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        // Keep the connection info: it decides which addresses are reported.
        let (metadata, extensions, message) = request.into_parts();
        let own = Request::from_parts(metadata.clone(), extensions.clone(), message);
        let request = Request::from_parts(metadata, extensions, message);
        let own = self.local.cluster_status(own).await?.into_inner();
        if own.error.is_some() {
            return Ok(Response::new(own));
        }
        let all = self.fanout.cluster_status(request).await?.into_inner();
        let is_own = |name: &str| own.groups.iter().any(|group| group.broker_name == name);
        let others = all.groups.into_iter().filter(|group| !is_own(&group.broker_name));
        let mut groups: Vec<_> = others.chain(own.groups.iter().cloned()).collect();
        groups.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        Ok(Response::new(ClusterStatusResponse { error: None, groups }))
    }

    /// Serves this node's own group locally where possible, instead of querying its leader.
    async fn query(
        self,
        request: Request<QueryMessagesRequest>,
    ) -> Result<Response<QueryMessagesResponse>, Status> {
        let own = self.query_local(request.get_ref()).await?;
        Ok(Response::new(self.fanout.query_with_local(request, own).await))
    }

    /// This node's broker group and its local query result. `None` if the leader must be queried.
    async fn query_local(
        self,
        request: &QueryMessagesRequest,
    ) -> Result<Option<(BrokerName, QueryMessagesResponse)>, Status> {
        let own = self.local.cluster_status(Request::new(ClusterStatusRequest {})).await?;
        let own = own.into_inner().groups.into_iter().find_map(|g| g.broker_name.parse().ok());
        let Some(own): Option<BrokerName> = own else { return Ok(None) };
        if !request.broker_name.is_empty() && request.broker_name != own.as_str() {
            return Ok(None);
        }
        let response = self.local.query_messages(Request::new(request.clone())).await;
        let response =
            response.ok().map(Response::into_inner).filter(|response| response.error.is_none());
        Ok(response.map(|response| (own, response)))
    }
}

macro_rules! switch {
    (@route $switch:ident.cluster_status($call:ident)) => { Box::pin($switch.all_groups($call)) };
    (@route $switch:ident.query_messages($call:ident)) => { Box::pin($switch.query($call)) };
    (@route $switch:ident.$rpc:ident($call:ident)) => {
        Audited { admin: $switch.fanout, fanout: $switch.fanout }.$rpc($call)
    };
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        impl<'a> Switch<'a> {
            $(fn $rpc(self, request: Request<admin::$request>) -> RpcFuture<'a, admin::$response> {
                let is_forwarded = request.metadata().contains_key(hop::HOP);
                if is_forwarded || NODE_LOCAL_RPCS.contains(&stringify!($name)) {
                    Audited { admin: self.local, fanout: self.fanout }.$rpc(request)
                } else {
                    switch!(@route self.$rpc(request))
                }
            })*
        }

        impl<A: Admin, D: Directory> Admin for AdminSwitch<A, D> {
            delegate! {$(
                fn $rpc(this, request: admin::$request) -> admin::$response {
                    Switch { local: &this.local, fanout: &this.fanout.inner }.$rpc(request)
                }
            )*}
        }
    };
}
proto::with_admin_rpcs!(switch);
