//! Produce streams.

use futures::{StreamExt, stream};
use proto::{
    SendMessageRequest,
    mock::{ResponseStream, RpcResult},
    produce::{Result as SendResult, Results, Sends, produce_server::Produce},
    v2,
};
use tonic::{Request, Response, Status, Streaming};

use super::{Script, Service, status};

#[tonic::async_trait]
impl Produce for Service {
    type OpenStream = ResponseStream<Results>;

    async fn open(&self, request: Request<Streaming<Sends>>) -> RpcResult<Self::OpenStream> {
        let service = self.clone();
        let script = self.state.lock().unwrap().called("open");
        if let Some(Script::Lost(code)) = script {
            return Err(Status::new(code, "scripted"));
        }
        let sends = request.into_inner().take_while(|sends| std::future::ready(sends.is_ok()));
        let sends = sends.flat_map(|sends| stream::iter(sends.unwrap_or_default().sends));
        let held = self.clone();
        let sends = sends.then(move |one| {
            let hold = held.state.lock().unwrap().hold;
            async move {
                tokio::time::sleep(hold).await;
                one
            }
        });
        let results = sends.map(move |one| {
            let mut state = service.state.lock().unwrap();
            state.streamed += one.messages.len();
            let request = SendMessageRequest { messages: one.messages };
            let response = match state.called("streamed_send") {
                None => state.send(request),
                Some(Script::Code(code)) => {
                    v2::SendMessageResponse { status: Some(status(code)), entries: vec![] }
                }
                // The stream breaks after the message was stored.
                Some(Script::Lost(code)) => {
                    state.send(request);
                    return Err(Status::new(code, "scripted"));
                }
                Some(Script::NoResponse) => return Err(Status::aborted("scripted")),
            };
            let result = SendResult { id: one.id, response: Some(response) };
            Ok(Results { results: vec![result] })
        });
        Ok(Response::new(Box::pin(results)))
    }
}
