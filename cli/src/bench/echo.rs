//! A server that validates messages like a broker, stores nothing, and responds at once. It
//! measures the ceiling set by the protocol, the validation and this machine's network.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use anyhow::{Context, Result};
use futures::StreamExt;
use proto::{
    SendMessageRequest, Topic, clock, limits,
    message::{self, Rules},
    mock::{MessagingMock, ResponseStream, RpcResult},
    produce::{
        Result as SendResult, Results, Send as SendOne, Sends,
        produce_server::{Produce, ProduceServer},
    },
    v2,
};
use serde_json::json;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Streaming, transport::Server};

use crate::output::Report;

const WINDOW_BYTES: u32 = 8 << 20;

/// The echo service.
#[derive(Clone, Debug, Default)]
struct Echo {
    next_offset: Arc<AtomicI64>,
}

/// Serves until SIGINT or SIGTERM or, as a child process, until standard input closes.
pub(super) async fn serve_until_interrupted(listen: SocketAddr, as_child: bool) -> Result<Report> {
    let listener = TcpListener::bind(listen)
        .await
        .with_context(|| format!("listen on {listen}; choose another address with --listen"))?;
    announce(listener.local_addr()?)?;
    let echo = Echo::default();
    let served = serve(listener, echo.clone(), stopped(as_child)?);
    served.await?;
    let messages = echo.next_offset.load(Ordering::Relaxed);
    Ok(Report::new(json!({ "messages": messages })).line(format!("{messages} messages answered")))
}

/// Prints the address at once; the report only comes at the end.
fn announce(address: SocketAddr) -> Result<()> {
    use std::io::Write;
    let mut out = std::io::stdout().lock();
    writeln!(out, "listening on {address}")?;
    out.flush()?;
    Ok(())
}

fn stopped(as_child: bool) -> Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        let parent_gone =
            async { if as_child { input_ends().await } else { std::future::pending().await } };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            () = parent_gone => {}
        }
    })
}

/// Waits for the end of standard input, on a thread that ends with the process.
async fn input_ends() {
    let (ended, end) = oneshot::channel::<()>();
    std::thread::spawn(move || {
        // An error also means that the parent has closed its end.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(ended);
    });
    let _ = end.await;
}

async fn serve(
    listener: TcpListener,
    echo: Echo,
    stop: impl Future<Output = ()>,
) -> Result<(), tonic::transport::Error> {
    let produce = ProduceServer::new(echo.clone())
        .max_decoding_message_size(limits::GRPC_BYTES)
        .max_encoding_message_size(limits::GRPC_BYTES);
    let service = echo
        .into_server()
        .max_decoding_message_size(limits::GRPC_BYTES)
        .max_encoding_message_size(limits::GRPC_BYTES);
    let incoming = futures::TryStreamExt::inspect_ok(TcpListenerStream::new(listener), |stream| {
        // The connection also works without it.
        let _ = stream.set_nodelay(true);
    });
    Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .add_service(service)
        .add_service(produce)
        .serve_with_incoming_shutdown(incoming, stop)
        .await
}

impl Echo {
    fn respond(&self, request: &SendMessageRequest) -> v2::SendMessageResponse {
        match self.send(request) {
            Ok(entries) => v2::SendMessageResponse { status: Some(ok()), entries },
            Err(why) => {
                v2::SendMessageResponse { status: Some(bad_request(why)), entries: Vec::new() }
            }
        }
    }

    fn send(&self, request: &SendMessageRequest) -> Result<Vec<v2::SendResultEntry>, String> {
        let messages = message::decode(request).map_err(|error| error.to_string())?;
        message::check_all(&messages, &Rules::default(), clock::wall_now())
            .map_err(|error| error.to_string())?;
        let count = i64::try_from(messages.len()).expect("bounded by the check");
        let first = self.next_offset.fetch_add(count, Ordering::Relaxed);
        let entry = |(offset, message): (i64, v2::Message)| v2::SendResultEntry {
            status: Some(ok()),
            message_id: message.system_properties.map(|s| s.message_id).unwrap_or_default(),
            offset,
            ..v2::SendResultEntry::default()
        };
        Ok((first..).zip(messages).map(entry).collect())
    }
}

#[tonic::async_trait]
impl Produce for Echo {
    type OpenStream = ResponseStream<Results>;

    async fn open(&self, request: Request<Streaming<Sends>>) -> RpcResult<Self::OpenStream> {
        let echo = self.clone();
        let responses = request.into_inner().map(move |sends| {
            let response = |one: SendOne| {
                let response = echo.respond(&SendMessageRequest { messages: one.messages });
                SendResult { id: one.id, response: Some(response) }
            };
            Ok(Results { results: sends?.sends.into_iter().map(response).collect() })
        });
        Ok(Response::new(Box::pin(responses)))
    }
}

fn ok() -> v2::Status {
    v2::Status { code: v2::Code::Ok as i32, message: "OK".into() }
}

fn bad_request(message: String) -> v2::Status {
    v2::Status { code: v2::Code::BadRequest as i32, message }
}

#[tonic::async_trait]
impl MessagingMock for Echo {
    const UNIMPLEMENTED: &'static str = "an echo server only accepts sends";

    async fn send_message(
        &self,
        request: Request<SendMessageRequest>,
    ) -> RpcResult<v2::SendMessageResponse> {
        Ok(Response::new(self.respond(request.get_ref())))
    }

    async fn query_route(
        &self,
        request: Request<v2::QueryRouteRequest>,
    ) -> RpcResult<v2::QueryRouteResponse> {
        let request = request.into_inner();
        if let Err(error) = Topic::from_resource(request.topic.as_ref()) {
            let status = Some(bad_request(error.to_string()));
            return Ok(Response::new(v2::QueryRouteResponse { status, message_queues: vec![] }));
        }
        let queue = v2::MessageQueue {
            topic: request.topic,
            id: 0,
            permission: v2::Permission::ReadWrite as i32,
            broker: Some(v2::Broker { name: "echo".into(), id: 0, endpoints: request.endpoints }),
            accept_message_types: vec![v2::MessageType::Normal as i32],
        };
        let response = v2::QueryRouteResponse { status: Some(ok()), message_queues: vec![queue] };
        Ok(Response::new(response))
    }
}
