//! The `Hello` RPC, which identifies a node. The response must carry a valid HMAC token.

use std::time::Duration;

use proto::legacy::raft_metadata::{ENTRY, NEWLY_RESTORED, STALL_MS};
use proto::raft_rpc as rpc;
use tonic::Status;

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
    /// Its stall score; `None` if it avoids leadership, or its release reports none.
    pub(crate) stall: Option<Duration>,
    pub(crate) newly_restored: bool,
    /// See [`ENTRY`].
    pub(crate) entry: Option<String>,
}

/// # Errors
/// The node cannot be reached or refuses the call. `UNAUTHENTICATED`: it does not know the secret.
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
    let nonce = auth::nonce();
    let message = rpc::HelloRequest {
        from: Some(local.introduction()),
        nonce: bytes::Bytes::copy_from_slice(&nonce),
    };
    let mut request = link.request(Method::Hello, message);
    if let Some(index) = index {
        request.metadata_mut().insert(ENTRY, index.0.into());
    }
    let response = link.control().hello(request).await?;
    let stall = response.metadata().get(STALL_MS).and_then(|ms| ms.to_str().ok()?.parse().ok());
    let newly_restored = response.metadata().contains_key(NEWLY_RESTORED);
    let entry =
        response.metadata().get(ENTRY).and_then(|value| Some(value.to_str().ok()?.to_owned()));
    let response = response.into_inner();
    let from = response.from.ok_or_else(|| Status::internal("no introduction"))?;
    if !credentials.is_valid_token(NodeId(from.node_id), &nonce, &response.proof) {
        return Err(Status::unauthenticated("no valid HMAC token"));
    }
    Ok(HelloReply {
        from,
        removed: response.removed,
        stall: stall.map(Duration::from_millis),
        newly_restored,
        entry,
    })
}
