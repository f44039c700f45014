//! The admin API of a broker: calls forwarded by another node run locally, and all others fan out
//! to the leaders.

use proto::{admin::admin_server::Admin, hop};
use std::sync::Arc;
use tonic::Request;

use super::{AdminFanout, audit::audited, declaration::Rpc};
use crate::{Directory, delegate::RpcFuture, transport::Transport};

/// Routes forwarded calls to `local`, and other calls to the leaders.
#[derive(Debug)]
pub struct AdminSwitch<A> {
    pub(super) local: A,
    pub(super) fanout: AdminFanout,
}

impl<A: Admin> AdminSwitch<A> {
    /// `local` executes calls on this node only. If it is not the leader, it rejects leader-only
    /// calls with [`crate::status::refusal`].
    pub fn new(transport: Transport, local: A, directory: Arc<impl Directory>) -> Self {
        Self { local, fanout: AdminFanout::new(transport, directory) }
    }
}

/// Audits a call, and runs or routes it. `local` is the service of this node's broker, if any.
pub(super) fn dispatch<'a, R: Rpc>(
    local: Option<&'a dyn Admin>,
    fanout: &'a AdminFanout,
    request: Request<R::Request>,
) -> RpcFuture<'a, R::Response> {
    let is_forwarded = request.metadata().contains_key(hop::HOP);
    audited::<R>(fanout, request, move |request| match local {
        Some(local) if is_forwarded || R::IS_NODE_LOCAL => R::call(local, request),
        Some(local) => R::route_at_broker(local, fanout, request),
        None => R::route(fanout, request),
    })
}
