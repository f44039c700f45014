//! Administration on a broker: what another node sent here is done here, everything else goes to
//! the leaders concerned.

use proto::{
    BrokerName,
    admin::{
        self, ClusterStatusRequest, ClusterStatusResponse, QueryMessagesRequest,
        QueryMessagesResponse, admin_server::Admin,
    },
    hop,
};
use tonic::{Request, Response, Status};

use super::{AdminFanout, Fanout};
use crate::{
    Directory,
    delegate::{RpcFuture, delegate},
    transport::Transport,
};

/// RPCs that are always about the node that is asked.
const OF_THIS_NODE: [&str; 5] = ["Drain", "BrokerStats", "GetConfig", "MakeSnapshot", "Digest"];

/// `local` for calls that were forwarded to this node, the leaders for the others.
#[derive(Debug)]
pub struct AdminSwitch<A, D> {
    local: A,
    fanout: AdminFanout<D>,
}

impl<A: Admin, D: Directory> AdminSwitch<A, D> {
    /// `local` performs calls on this node alone, and refuses by [`crate::status::refusal`] what
    /// only a leader can do.
    pub fn new(local: A, directory: D) -> Self {
        Self::over(Transport::default(), local, directory)
    }

    /// The same, with connections of this transport.
    pub fn over(transport: Transport, local: A, directory: D) -> Self {
        Self { local, fanout: AdminFanout::over(transport, directory) }
    }
}

/// An [`AdminSwitch`] without its type parameters.
#[derive(Clone, Copy)]
struct Switch<'a> {
    local: &'a dyn Admin,
    fanout: &'a Fanout,
}

impl Switch<'_> {
    /// All groups by the directory, but the own one by the node's own word.
    async fn all_groups(
        self,
        request: Request<ClusterStatusRequest>,
    ) -> Result<Response<ClusterStatusResponse>, Status> {
        // With what is known of its connection: that decides which addresses are told.
        let (metadata, extensions, asked) = request.into_parts();
        let own = Request::from_parts(metadata.clone(), extensions.clone(), asked);
        let request = Request::from_parts(metadata, extensions, asked);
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

    /// What this node may answer of its own group is not asked of the leader.
    async fn query(
        self,
        request: Request<QueryMessagesRequest>,
    ) -> Result<Response<QueryMessagesResponse>, Status> {
        let own = self.own_answer(request.get_ref()).await?;
        Ok(Response::new(self.fanout.query_beside(request, own).await))
    }

    /// This node's group, and what the node itself finds there. `None` where the leader has to be
    /// asked.
    async fn own_answer(
        self,
        request: &QueryMessagesRequest,
    ) -> Result<Option<(BrokerName, QueryMessagesResponse)>, Status> {
        let own = self.local.cluster_status(Request::new(ClusterStatusRequest {})).await?;
        let own = own.into_inner().groups.into_iter().find_map(|g| g.broker_name.parse().ok());
        let Some(own): Option<BrokerName> = own else { return Ok(None) };
        if !request.broker_name.is_empty() && request.broker_name != own.as_str() {
            return Ok(None);
        }
        let answer = self.local.query_messages(Request::new(request.clone())).await;
        let answer = answer.ok().map(Response::into_inner).filter(|answer| answer.error.is_none());
        Ok(answer.map(|answer| (own, answer)))
    }
}

macro_rules! switch {
    (@route $switch:ident.cluster_status($call:ident)) => { Box::pin($switch.all_groups($call)) };
    (@route $switch:ident.query_messages($call:ident)) => { Box::pin($switch.query($call)) };
    (@route $switch:ident.$rpc:ident($call:ident)) => { Admin::$rpc($switch.fanout, $call) };
    ($($name:ident $rpc:ident($request:ident) -> $response:ident;)*) => {
        impl<'a> Switch<'a> {
            $(fn $rpc(self, request: Request<admin::$request>) -> RpcFuture<'a, admin::$response> {
                let is_forwarded = request.metadata().contains_key(hop::HOP);
                if is_forwarded || OF_THIS_NODE.contains(&stringify!($name)) {
                    self.local.$rpc(request)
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
