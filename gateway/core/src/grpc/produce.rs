//! `raftmq.produce.v1`: sends over a stream. Each is routed like a separate SendMessage, without
//! the overhead of a call.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use proto::{
    SendMessageRequest,
    produce::{Result as SendResult, Results, Send as SendOne, Sends, produce_server},
    v2::SendMessageResponse,
};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::messaging::admit;
use crate::{
    Caller, Gateway,
    capacity::account::Accounts,
    namespace::Namespace,
    status::{self, Refusal},
};

/// Maximum sends in flight per stream. At the limit no more are read.
const IN_FLIGHT: usize = 4096;
/// Maximum results in one gRPC message.
const FRAME_RESULTS: usize = 256;
/// The default and maximum timeout of a send.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

type ResultStream = Pin<Box<dyn Stream<Item = Result<Results, Status>> + Send + 'static>>;

#[tonic::async_trait]
impl produce_server::Produce for Gateway {
    type OpenStream = ResultStream;

    async fn open(
        &self,
        request: Request<Streaming<Sends>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let mut caller = Caller::of(&request);
        caller.authorize_stream("Produce").map_err(|denial| status::denied(&denial))?;
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired.to_stream_error());
        }
        let accounts = self.accounts_of(&request);
        let (metadata, _, sends) = request.into_parts();
        let shared = Arc::new((metadata, accounts));
        let gateway = self.clone();
        // A broken stream is treated as ended: the sends already read get their results if
        // possible.
        let sends = sends.take_while(|sends| std::future::ready(sends.is_ok()));
        let results = sends
            .flat_map(|sends| stream::iter(sends.unwrap_or_default().sends))
            .take_until(self.inner.released())
            .map(move |one| send(gateway.clone(), caller.clone(), Arc::clone(&shared), one))
            .buffer_unordered(IN_FLIGHT)
            .ready_chunks(FRAME_RESULTS)
            .map(|results| Ok(Results { results }));
        Ok(Response::new(Box::pin(results)))
    }
}

async fn send(
    gateway: Gateway,
    mut caller: Caller,
    shared: Arc<(MetadataMap, Accounts)>,
    one: SendOne,
) -> SendResult {
    let requested = Duration::from_millis(one.timeout_ms.into());
    let timeout = if requested.is_zero() { SEND_TIMEOUT } else { requested.min(SEND_TIMEOUT) };
    caller.deadline = std::time::Instant::now() + timeout;
    let mut request = SendMessageRequest { messages: one.messages };
    let response = async {
        let (metadata, accounts) = &*shared;
        Namespace::of(metadata).apply(&mut request);
        caller.authorize(&request).map_err(Refusal::from)?;
        let _charge = admit(accounts, &request)?;
        Ok(gateway.send(&caller, metadata, &one.broker_name, request).await?)
    };
    let response = response
        .await
        .unwrap_or_else(|status| SendMessageResponse { status: Some(status), entries: Vec::new() });
    SendResult { id: one.id, response: Some(response) }
}
