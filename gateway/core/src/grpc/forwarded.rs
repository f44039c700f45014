//! Serves the sends, acknowledgements and classic calls that another access point forwards over
//! streams.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{
    Stream, StreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use prost::Message as _;
use proto::{
    SendMessageRequest,
    forward::{self, Results, Sends, forward_server::Forward, result::Outcome},
    hop,
    hop_rpc::{
        AckCall, AckCalls, AckResult, AckResults, Call, CallResult, CallResults, Calls,
        ReaderRequest, Round, RoundResult, acks_server::Acks, classic_calls_server::ClassicCalls,
    },
    users::Grant,
};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    Caller, Gateway, auth::Denial, caller::DEADLINE_MAX, listener::ConnectionInfo, status,
};

/// Maximum calls in flight per stream. At the limit no more are read.
const IN_FLIGHT: usize = 16_384;
/// Maximum results in one gRPC message.
const FRAME_RESULTS: usize = 256;

#[tonic::async_trait]
impl Forward for Gateway {
    type OpenStream = BoxStream<'static, Result<Results, Status>>;

    async fn open(
        &self,
        request: Request<Streaming<Sends>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let results = self.serve_calls(request, |frame| frame.sends, send)?;
        Ok(Response::new(results.map(|results| Ok(Results { results })).boxed()))
    }
}

#[tonic::async_trait]
impl Acks for Gateway {
    type OpenStream = BoxStream<'static, Result<AckResults, Status>>;

    async fn open(
        &self,
        request: Request<Streaming<AckCalls>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let frames = self
            .serve_calls(request, |frame| frame.calls, ack)?
            .map(|results| Ok(AckResults { results }));
        Ok(Response::new(frames.boxed()))
    }
}

#[tonic::async_trait]
impl ClassicCalls for Gateway {
    type OpenStream = BoxStream<'static, Result<CallResults, Status>>;

    async fn open(
        &self,
        request: Request<Streaming<Calls>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let frames = self
            .serve_calls(request, |frame| frame.calls, classic)?
            .map(|results| Ok(CallResults { results }));
        Ok(Response::new(frames.boxed()))
    }

    async fn call_as_reader(
        &self,
        request: Request<ReaderRequest>,
    ) -> Result<Response<proto::classic::Response>, Status> {
        let caller = Caller { hop: true, ..Caller::of(&request) };
        let ReaderRequest { request, reader, .. } = request.into_inner();
        let reader = reader.unwrap_or_default();

        let response = self.local().classic(&caller, request.unwrap_or_default(), reader);
        response.await.map(Response::new).map_err(|error| status::refusal(&error))
    }

    type RoundsStream = BoxStream<'static, Result<RoundResult, Status>>;

    async fn rounds(
        &self,
        request: Request<Streaming<Round>>,
    ) -> Result<Response<Self::RoundsStream>, Status> {
        let results = self.serve_calls(request, |round| vec![round], round)?;
        Ok(Response::new(results.flat_map(stream::iter).map(Ok).boxed()))
    }
}

impl Gateway {
    /// Runs the calls of each frame concurrently, and yields the results that are ready together.
    fn serve_calls<F: Default, C, R: Future>(
        &self,
        request: Request<Streaming<F>>,
        calls: fn(F) -> Vec<C>,
        serve: fn(Self, Caller, C) -> R,
    ) -> Result<impl Stream<Item = Vec<R::Output>> + use<F, C, R>, Status> {
        // Audit mode admits a node without the cluster secret. It has to make unary calls, which
        // carry the client's signature.
        let is_node = request.extensions().get::<ConnectionInfo>().is_some_and(|info| info.node);
        if self.inner.authorizer.is_some() && !is_node {
            return Err(status::denied(&Denial::NotANode));
        }
        let node = Caller { hop: true, ..Caller::of(&request) };
        let gateway = self.clone();
        Ok(request
            .into_inner()
            .take_while(|frame| ready(frame.is_ok()))
            .flat_map(move |frame| stream::iter(calls(frame.unwrap_or_default())))
            .take_until(self.inner.closed())
            .map(move |call| serve(gateway.clone(), node.clone(), call))
            .buffer_unordered(IN_FLIGHT)
            .ready_chunks(FRAME_RESULTS))
    }

    /// The client for which `node` makes a call.
    fn caller_behind(
        &self,
        mut node: Caller,
        broker_name: &str,
        timeout_ms: u64,
        grant: Option<Bytes>,
    ) -> Result<Caller, Status> {
        if self.local().broker_name().is_none_or(|own| own.as_str() != broker_name) {
            let reason = format!("broker group {broker_name} is not hosted on this node");
            return Err(hop::not_applied(&reason, None));
        }
        node.deadline = Instant::now() + Duration::from_millis(timeout_ms).min(DEADLINE_MAX);
        if let (Some(authorizer), Some(grant)) = (&self.inner.authorizer, grant) {
            let grant = Grant::decode(grant).map_err(|_| Denial::Malformed);
            let access = grant.and_then(|grant| authorizer.forwarded(grant));
            node.access = Some(access.map_err(|denial| status::denied(&denial))?);
        }
        Ok(node)
    }
}

async fn send(gateway: Gateway, mut node: Caller, send: forward::Send) -> forward::Result {
    node.client_id = send.client_id.parse().ok();
    node.language = send.language();
    let forward::Send { id, messages, timeout_ms, broker_name, grant, .. } = send;
    let response = async {
        let mut caller = gateway.caller_behind(node, &broker_name, timeout_ms, grant)?;
        let request = SendMessageRequest { messages };
        caller.authorize(&request).map_err(|denial| status::denied(&denial))?;
        gateway
            .local()
            .send_message(&caller, request)
            .await
            .map_err(|refusal| status::refusal(&refusal))
    };
    let outcome =
        response.await.map_or_else(|status| Outcome::Error(error(&status)), Outcome::Response);
    forward::Result { id, outcome: Some(outcome) }
}

async fn ack(gateway: Gateway, node: Caller, call: AckCall) -> AckResult {
    let AckCall { id, request, timeout_ms, broker_name, grant, .. } = call;
    let request = request.unwrap_or_default();
    let response = async {
        let caller = gateway.caller_behind(node, &broker_name, timeout_ms, grant)?;
        gateway.local().ack_message(&caller, request).await.map_err(|error| status::refusal(&error))
    };
    let response = response.await;

    AckResult { id, error: response.as_ref().err().map(error), response: response.ok() }
}

async fn classic(gateway: Gateway, node: Caller, call: Call) -> CallResult {
    let Call { id, request, timeout_ms, broker_name, grant, reader, .. } = call;
    let reader = reader.unwrap_or_default();
    let response = async {
        let caller = gateway.caller_behind(node, &broker_name, timeout_ms, grant)?;
        let response = gateway.local().classic(&caller, request.unwrap_or_default(), reader);
        response.await.map_err(|error| status::refusal(&error))
    };
    let response = response.await;
    CallResult { id, error: response.as_ref().err().map(error), response: response.ok() }
}

/// What is refused here is left out of the round, and its retry gets the reason.
async fn round(gateway: Gateway, node: Caller, round: Round) -> RoundResult {
    let Round { id, timeout_ms, broker_name, grants, mut batches, .. } = round;
    let caller = |grant| gateway.caller_behind(node.clone(), &broker_name, timeout_ms, grant);
    let mut result = RoundResult::default();
    if let Ok(Caller { deadline, .. }) = caller(None) {
        let is_allowed =
            Vec::from_iter(grants.into_iter().map(|grant| caller(Some(grant)).is_ok()));
        for batch in &mut batches {
            if batch.grant.is_some_and(|at| is_allowed.get(at as usize) != Some(&true)) {
                batch.sends.clear();
            }
        }
        result = gateway.local().store_round(batches, deadline).await;
    }
    result.id = id;
    result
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
