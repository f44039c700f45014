//! The operations of classic clients.

use std::{sync::Arc, time::Duration};

use proto::{
    BrokerName,
    classic::{
        Response,
        operations_client::OperationsClient,
        request::Operation::{Pop, Pull},
    },
    hop,
    hop_rpc::{ReaderRequest, Round, RoundResult, classic_calls_client::ClassicCallsClient},
    limits::GRPC_BYTES,
};
use tonic::{Status, transport::Channel};

use super::Operation;
use crate::{
    Caller, Local,
    forward::{
        channels::{Connection, Lane},
        retry::Failure,
    },
    status::Overload,
};

/// `BULK` is set for operations that wait, or whose responses are large.
#[derive(Debug)]
pub struct Classic<const BULK: bool>;

impl<const BULK: bool> Operation for Classic<BULK> {
    type Request = ReaderRequest;
    type Response = Response;
    const LANE: Lane = if BULK { Lane::Streams } else { Lane::Unary };
    /// Leaders end an empty pull 100 ms before the deadline; that response must get through.
    const MARGIN: Duration = Duration::from_millis(if BULK { 30 } else { 150 });

    fn polling_full(request: &ReaderRequest) -> Option<impl FnOnce() -> Response> {
        let refusal = || Response { status: Some(Overload::Polls.into()), ..Response::default() };
        matches!(request.request.as_ref()?.operation, Some(Pull(_) | Pop(_))).then_some(refusal)
    }

    fn is_busy(response: &Response) -> bool {
        let sends = response.sends.iter().map(|send| &send.status);
        sends.chain([&response.status]).any(|status| crate::status::is_busy(status.as_ref()))
    }

    async fn local(
        local: &dyn Local,
        caller: &Caller,
        request: ReaderRequest,
    ) -> Result<Response, Failure> {
        let reader = request.reader.unwrap_or_default();
        Ok(local.classic(caller, request.request.unwrap_or_default(), reader).await?)
    }

    async fn streamed(
        connection: &Connection,
        caller: &Caller,
        group: &BrokerName,
        request: &ReaderRequest,
    ) -> Option<Result<Response, Status>> {
        if BULK {
            return None;
        }
        connection.classic.call(&connection.channel, caller, group, request).await
    }

    async fn remote(
        channel: Channel,
        request: tonic::Request<ReaderRequest>,
    ) -> Result<Response, Status> {
        if request.get_ref().reader.is_some() {
            let mut client = ClassicCallsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
            return Ok(client.call_as_reader(request).await?.into_inner());
        }

        let request = request.map(|message| message.request.unwrap_or_default());
        let mut client = OperationsClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        Ok(client.call(request).await?.into_inner())
    }
}

/// A round of sends for a leader on another node. Rounds travel only over their stream.
#[derive(Debug)]
pub struct StoreRound;

impl Operation for StoreRound {
    type Request = Arc<Round>;
    type Response = RoundResult;
    const LANE: Lane = Lane::Unary;
    /// Its sends are counted instead.
    const IS_FOR_CLIENT: bool = false;
    /// A round's deadline leaves time for its responses already.
    const MARGIN: Duration = Duration::ZERO;

    async fn local(_: &dyn Local, _: &Caller, _: Arc<Round>) -> Result<RoundResult, Failure> {
        Err(Failure::NotDone { leader: None })
    }

    async fn streamed(
        connection: &Connection,
        caller: &Caller,
        group: &BrokerName,
        round: &Arc<Round>,
    ) -> Option<Result<RoundResult, Status>> {
        connection.rounds.call(&connection.channel, caller, group, round).await
    }

    async fn remote(_: Channel, _: tonic::Request<Arc<Round>>) -> Result<RoundResult, Status> {
        Err(hop::not_applied("the stream of rounds is not open", None))
    }
}
