//! The wire formats of the calls that share a stream.

use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use proto::{
    BrokerName, SendMessageRequest, classic,
    clock::millis,
    forward::{self, forward_client::ForwardClient, result::Outcome},
    hop_rpc::{
        AckCall, AckCalls, AckResult, Call, CallResult, Calls, ReaderRequest, Round, RoundResult,
        acks_client::AcksClient, classic_calls_client::ClassicCallsClient,
    },
    limits::GRPC_BYTES,
    v2::{AckMessageRequest, AckMessageResponse, SendMessageResponse},
};
use tonic::{Code, Status, metadata::MetadataMap, transport::Channel};

use super::call_stream::{Results, Streamed};
use crate::Caller;

/// The sends of gRPC clients.
pub(super) struct Sends;

impl Streamed for Sends {
    type Request = SendMessageRequest;
    type Call = forward::Send;
    type Response = SendMessageResponse;

    fn call(caller: &Caller, group: &BrokerName, request: &Self::Request) -> Option<Self::Call> {
        Some(forward::Send {
            id: 0,
            messages: request.messages.clone(),
            timeout_ms: millis(caller.remaining(Instant::now())),
            broker_name: group.as_str().to_owned(),
            client_id: caller.client_id.as_ref()?.as_str().to_owned(),
            language: caller.language.into(),
            grant: grant(caller),
        })
    }

    async fn open(
        channel: Channel,
        frames: impl Stream<Item = Vec<(u64, Self::Call)>> + Send + 'static,
    ) -> Result<Results<Self::Response>, Status> {
        let frames = frames.map(|calls| forward::Sends {
            sends: calls.into_iter().map(|(id, send)| forward::Send { id, ..send }).collect(),
        });
        let result = |forward::Result { id, outcome }| match outcome {
            Some(Outcome::Response(response)) => (id, Ok(response)),
            Some(Outcome::Error(error)) => (id, Err(status(Some(error)))),
            None => (id, Err(status(None))),
        };
        let mut client = ForwardClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let frames = client.open(frames).await?.into_inner();
        Ok(frames.map_ok(move |frame| frame.results.into_iter().map(result).collect()).boxed())
    }
}

/// The acknowledgements of gRPC clients that make a call for each message.
pub(super) struct Acks;

impl Streamed for Acks {
    type Request = AckMessageRequest;
    type Call = AckCall;
    type Response = AckMessageResponse;
    /// A response repeats its request, and a frame of responses must fit a gRPC message.
    const REQUEST_BYTES: usize = 4 << 10;

    fn call(caller: &Caller, group: &BrokerName, request: &Self::Request) -> Option<AckCall> {
        if request.entries.len() != 1 {
            return None;
        }

        Some(AckCall {
            request: Some(request.clone()),
            timeout_ms: millis(caller.remaining(Instant::now())),
            broker_name: group.as_str().to_owned(),
            grant: grant(caller),
            ..Default::default()
        })
    }

    async fn open(
        channel: Channel,
        frames: impl Stream<Item = Vec<(u64, AckCall)>> + Send + 'static,
    ) -> Result<Results<Self::Response>, Status> {
        let frames = frames.map(|calls| {
            let mut frame = AckCalls::default();
            for (id, mut call) in calls {
                call.id = id;
                frame.calls.push(call);
            }
            frame
        });
        let outcome =
            |result: AckResult| (result.id, result.response.ok_or_else(|| status(result.error)));

        let mut client = AcksClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let frames = client.open(frames).await?.into_inner();
        Ok(frames.map_ok(move |frame| frame.results.into_iter().map(outcome).collect()).boxed())
    }
}

/// The short operations of classic clients.
pub(super) struct ClassicCalls;

impl Streamed for ClassicCalls {
    type Request = ReaderRequest;
    type Call = Call;
    type Response = classic::Response;

    fn call(caller: &Caller, group: &BrokerName, request: &Self::Request) -> Option<Call> {
        Some(Call {
            request: request.request.clone(),
            reader: request.reader,
            timeout_ms: millis(caller.remaining(Instant::now())),
            broker_name: group.to_string(),
            grant: grant(caller),
            ..Default::default()
        })
    }

    async fn open(
        channel: Channel,
        frames: impl Stream<Item = Vec<(u64, Call)>> + Send + 'static,
    ) -> Result<Results<Self::Response>, Status> {
        let frames = frames.map(|calls| {
            let mut frame = Calls::default();
            for (id, mut call) in calls {
                call.id = id;
                frame.calls.push(call);
            }
            frame
        });
        let result =
            |result: CallResult| (result.id, result.response.ok_or_else(|| status(result.error)));
        // A frame may hold many lists of members.
        let mut client = ClassicCallsClient::new(channel).max_decoding_message_size(usize::MAX);
        let frames = client.open(frames).await?.into_inner();
        Ok(frames.map_ok(move |frame| frame.results.into_iter().map(result).collect()).boxed())
    }
}

/// The rounds of classic sends that go to a leader on another node.
pub(super) struct ForwardedRounds;

impl Streamed for ForwardedRounds {
    type Request = Round;
    type Call = Round;
    type Response = RoundResult;
    /// Only a round with a message above the default limit is larger.
    const REQUEST_BYTES: usize = 9 << 20;

    fn call(caller: &Caller, group: &BrokerName, round: &Round) -> Option<Round> {
        let mut round = round.clone();
        round.timeout_ms = millis(caller.remaining(Instant::now()));
        round.broker_name = group.to_string();
        Some(round)
    }

    async fn open(
        channel: Channel,
        frames: impl Stream<Item = Vec<(u64, Round)>> + Send + 'static,
    ) -> Result<Results<RoundResult>, Status> {
        let rounds = frames.flat_map(stream::iter).map(|(id, mut round)| {
            round.id = id;
            round
        });
        let mut client = ClassicCallsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let results = client.rounds(rounds).await?.into_inner();
        Ok(results.map_ok(|result| vec![(result.id, Ok(result))]).boxed())
    }
}

fn grant(caller: &Caller) -> Option<Bytes> {
    caller.access.as_ref()?.encoded_grant()
}

fn status(error: Option<forward::Error>) -> Status {
    let Some(forward::Error { code, message, metadata }) = error else {
        return Status::unavailable("a result without an outcome");
    };
    let headers = http::HeaderMap::try_from(&metadata).unwrap_or_default();
    Status::with_metadata(Code::from(code), message, MetadataMap::from_headers(headers))
}
