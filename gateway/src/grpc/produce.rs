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

use crate::{
    Caller,
    access_point::AccessPoint,
    status::{self, Refusal},
};

/// Maximum sends in flight per stream. At the limit no more are read.
const UNDER_WAY: usize = 4096;
/// Maximum results in one gRPC message.
const RESULTS_TOGETHER: usize = 256;
/// The default and maximum timeout of a send.
const WAIT: Duration = Duration::from_secs(10);

type Answers = Pin<Box<dyn Stream<Item = Result<Results, Status>> + Send + 'static>>;

#[tonic::async_trait]
impl produce_server::Produce for AccessPoint {
    type OpenStream = Answers;

    async fn open(
        &self,
        request: Request<Streaming<Sends>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let mut caller = Caller::of(&request);
        caller.authorize_stream("Produce").map_err(|denial| status::denied(&denial))?;
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired.to_stream_error());
        }
        let (metadata, _, sends) = request.into_parts();
        let metadata = Arc::new(metadata);
        let gateway = self.clone();
        // A broken stream is treated as ended: the sends already read get their results if
        // possible.
        let sends = sends.take_while(|sends| std::future::ready(sends.is_ok()));
        let results = sends
            .flat_map(|sends| stream::iter(sends.unwrap_or_default().sends))
            .take_until(self.inner.closed())
            .map(move |one| send(gateway.clone(), caller.clone(), Arc::clone(&metadata), one))
            .buffer_unordered(UNDER_WAY)
            .ready_chunks(RESULTS_TOGETHER)
            .map(|results| Ok(Results { results }));
        Ok(Response::new(Box::pin(results)))
    }
}

async fn send(
    gateway: AccessPoint,
    mut caller: Caller,
    metadata: Arc<MetadataMap>,
    one: SendOne,
) -> SendResult {
    let asked = Duration::from_millis(one.timeout_ms.into());
    let wait = if asked.is_zero() { WAIT } else { asked.min(WAIT) };
    caller.deadline = std::time::Instant::now() + wait;
    let request = SendMessageRequest { messages: one.messages };
    let answer = async {
        caller.authorize(&request)?;
        gateway.send(&caller, &metadata, &one.broker_name, request).await
    };
    let answer = answer.await;
    let response = answer.unwrap_or_else(|refusal| SendMessageResponse {
        status: Some(refusal.to_payload()),
        entries: Vec::new(),
    });
    SendResult { id: one.id, response: Some(response) }
}
