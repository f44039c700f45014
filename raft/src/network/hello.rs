//! The `Hello` RPC, which identifies a node. The response must carry a valid HMAC token.

use std::time::Duration;

use proto::legacy::raft_metadata;
use proto::raft_rpc as rpc;
use tonic::{Request, Status};

use super::auth::{self, Credentials, Method};
use super::links::Link;
use crate::replica::local::LocalNode;
use crate::{LogIndex, NodeId};

/// A node's response to `Hello`.
#[derive(Debug, Clone)]
pub(crate) struct HelloReply {
    pub(crate) from: rpc::Introduction,
    /// The caller was removed from the group.
    pub(crate) removed: bool,
    /// Its stall score; `None` if it avoids leadership.
    pub(crate) stall: Option<Duration>,
    pub(crate) newly_restored: bool,
    pub(crate) entry: Option<rpc::Fingerprint>,
}

/// # Errors
/// The node cannot be reached, refuses the call, or runs a release that is too old.
/// `UNAUTHENTICATED`: it does not know the secret.
pub(crate) async fn hello(
    link: &Link,
    local: &LocalNode,
    credentials: &Credentials,
) -> Result<HelloReply, Status> {
    hello_with_entry(link, local, credentials, None).await
}

/// Like [`hello`], and asks for the fingerprint of an entry.
pub(crate) async fn hello_with_entry(
    link: &Link,
    local: &LocalNode,
    credentials: &Credentials,
    index: Option<LogIndex>,
) -> Result<HelloReply, Status> {
    let reply = call(link, credentials, local.introduction(), index).await?;
    local.releases.check(&reply.from)?;
    Ok(reply)
}

/// Asks a node of any release who it is. It learns nothing about this node, and so does not count
/// it as connected.
pub(crate) async fn hello_anonymously(link: &Link) -> Result<HelloReply, Status> {
    call(link, &link.credentials.anonymous(), rpc::Introduction::default(), None).await
}

async fn call(
    link: &Link,
    credentials: &Credentials,
    from: rpc::Introduction,
    index: Option<LogIndex>,
) -> Result<HelloReply, Status> {
    let nonce = auth::nonce();
    let mut request = Request::new(rpc::HelloRequest {
        from: Some(from),
        nonce: bytes::Bytes::copy_from_slice(&nonce),
        entry_index: index.map(|index| index.0),
    });
    credentials.sign(&mut request, link.node, Method::Hello);

    let response = link.control().hello(raft_metadata::write_request(request)).await?;
    let response = raft_metadata::read_response(response);
    let from = response.from.ok_or_else(|| Status::internal("no introduction"))?;
    if !credentials.is_valid_token(NodeId(from.node_id), &nonce, &response.proof) {
        return Err(Status::unauthenticated("no valid HMAC token"));
    }

    Ok(HelloReply {
        from,
        removed: response.removed,
        stall: response.stall_ms.map(Duration::from_millis),
        newly_restored: response.newly_restored,
        entry: response.entry,
    })
}
