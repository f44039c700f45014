//! `raftmq.forward.v1`: the sends that another access point forwards over a stream.

use std::time::{Duration, Instant};

use futures::{
    StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use prost::Message as _;
use proto::{
    SendMessageRequest,
    forward::{self, Results, Sends, forward_server::Forward, result::Outcome},
    hop,
    users::Grant,
    v2::SendMessageResponse,
};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    Caller, access_point::AccessPoint, auth::Denial, caller::DEADLINE_MAX,
    listener::ConnectionInfo, status,
};

/// Maximum sends in flight per stream. At the limit no more are read.
const IN_FLIGHT: usize = 16_384;
/// Maximum results in one gRPC message.
const FRAME_RESULTS: usize = 256;

#[tonic::async_trait]
impl Forward for AccessPoint {
    type OpenStream = BoxStream<'static, Result<Results, Status>>;

    async fn open(
        &self,
        request: Request<Streaming<Sends>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        // Audit mode admits a node without the cluster secret. It has to forward each send as a
        // call, which carries the client's signature.
        let is_node = request.extensions().get::<ConnectionInfo>().is_some_and(|info| info.node);
        if self.inner.authorizer.is_some() && !is_node {
            return Err(status::denied(&Denial::NotANode));
        }
        let node = Caller { hop: true, ..Caller::of(&request) };
        let gateway = self.clone();
        let results = request
            .into_inner()
            .take_while(|frame| ready(frame.is_ok()))
            .flat_map(|frame| stream::iter(frame.unwrap_or_default().sends))
            .take_until(self.inner.closed())
            .map(move |send| result(gateway.clone(), node.clone(), send))
            .buffer_unordered(IN_FLIGHT)
            .ready_chunks(FRAME_RESULTS)
            .map(|results| Ok(Results { results }));
        Ok(Response::new(Box::pin(results)))
    }
}

async fn result(gateway: AccessPoint, node: Caller, send: forward::Send) -> forward::Result {
    let id = send.id;
    let outcome = match serve(&gateway, node, send).await {
        Ok(response) => Outcome::Response(response),
        Err(status) => Outcome::Error(error(&status)),
    };
    forward::Result { id, outcome: Some(outcome) }
}

async fn serve(
    gateway: &AccessPoint,
    mut caller: Caller,
    send: forward::Send,
) -> Result<SendMessageResponse, Status> {
    if gateway.local().broker_name().is_none_or(|own| own.as_str() != send.broker_name) {
        return Err(hop::not_applied(
            &format!("broker group {} is not hosted on this node", send.broker_name),
            None,
        ));
    }
    caller.client_id = send.client_id.parse().ok();
    caller.language = send.language();
    caller.deadline = Instant::now() + Duration::from_millis(send.timeout_ms).min(DEADLINE_MAX);
    if let (Some(authorizer), Some(grant)) = (&gateway.inner.authorizer, send.grant) {
        let grant = Grant::decode(grant).map_err(|_| Denial::Malformed);
        let access = grant.and_then(|grant| authorizer.forwarded(grant));
        caller.access = Some(access.map_err(|denial| status::denied(&denial))?);
    }
    let request = SendMessageRequest { messages: send.messages };
    caller.authorize(&request).map_err(|denial| status::denied(&denial))?;
    gateway.local().send_message(&caller, request).await.map_err(|error| status::refusal(&error))
}

fn error(status: &Status) -> forward::Error {
    let entry =
        |key: &str| Some((key.to_owned(), status.metadata().get(key)?.to_str().ok()?.to_owned()));
    forward::Error {
        code: status.code().into(),
        message: status.message().to_owned(),
        metadata: [hop::OUTCOME, hop::LEADER].into_iter().filter_map(entry).collect(),
    }
}
