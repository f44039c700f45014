//! A scripted server: an in-memory broker whose calls fail as a test specifies.

#![allow(unreachable_pub, reason = "only the tests of this binary use it")]

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use prost::Message as _;
use proto::{SendMessageRequest, mock::MessagingMock, produce::produce_server::ProduceServer, v2};
use raftmq_client::Code;
use tokio::sync::mpsc;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Status, codegen::http, transport::Server};
use tower::util::MapRequestLayer;

mod loopback;
mod produce;
mod service;

use loopback::LoopbackServer;

/// Upper bound of every wait in a test.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// The scripted result of a call.
#[derive(Clone, Debug)]
pub enum Script {
    /// Not applied, and refused with this code.
    Code(Code),
    /// Applied, but the response is this gRPC error.
    Lost(tonic::Code),
    /// Applied, but the response never arrives.
    NoResponse,
}

#[derive(Clone, Debug)]
pub struct Stored {
    pub message: v2::Message,
    pub offset: i64,
    pub attempt: i32,
    pub in_flight: bool,
    pub done: bool,
    pub visible: Instant,
}

#[derive(Default)]
pub struct State {
    /// Queues per topic, all at this server unless `route` says otherwise.
    pub topics: HashMap<String, Topic>,
    pub stored: Vec<Stored>,
    /// The number of requests, by RPC name.
    pub calls: HashMap<&'static str, usize>,
    pub scripts: HashMap<&'static str, VecDeque<Script>>,
    pub settings: Vec<v2::Settings>,
    pub commands: Vec<mpsc::Sender<Result<v2::TelemetryCommand, Status>>>,
    pub ended: Vec<v2::EndTransactionRequest>,
    pub released: Vec<v2::ChangeInvisibleDurationRequest>,
    pub dead_lettered: Vec<v2::ForwardMessageToDeadLetterQueueRequest>,
    pub terminated: usize,
    pub client_ids: Vec<String>,
    pub headers: Vec<tonic::metadata::MetadataMap>,
    /// The path of every request, also of unknown services, and whether it was signed.
    pub signed: Vec<(String, bool)>,
    pub fifo: bool,
    pub attempts: i32,
    pub backoff: Vec<Duration>,
    pub batches: Vec<usize>,
    pub streamed: usize,
    /// The latency of each send. Sends of a stream wait in sequence, others concurrently.
    pub hold: Duration,
    pub offsets: HashMap<(String, i32), i64>,
}

#[derive(Clone, Debug)]
pub struct Topic {
    /// Broker names with their addresses and numbers of queues.
    pub brokers: Vec<(String, String, i32)>,
    pub accepts: Vec<v2::MessageType>,
}

/// A server on its own port. Dropping it kills it.
pub struct ScriptedBroker {
    pub address: String,
    pub state: Arc<Mutex<State>>,
    server: LoopbackServer,
}

#[derive(Clone)]
pub struct Service {
    pub state: Arc<Mutex<State>>,
}

impl ScriptedBroker {
    /// Like a proxy of RocketMQ: no produce streams, no topology.
    pub fn start() -> Self {
        Self::serve(false)
    }

    /// With produce streams.
    pub fn with_streams() -> Self {
        Self::serve(true)
    }

    fn serve(streams: bool) -> Self {
        let state =
            State { attempts: 17, backoff: vec![Duration::from_millis(20)], ..State::default() };
        let state = Arc::new(Mutex::new(state));
        let service = Service { state: Arc::clone(&state) };
        let messaging = service.clone().into_server();
        let produce = streams.then(|| ProduceServer::new(service.clone()));
        let record = MapRequestLayer::new(move |request: http::Request<tonic::body::Body>| {
            let signed = request.headers().contains_key(proto::header::AUTHORIZATION);
            let mut state = service.state.lock().unwrap();
            state.signed.push((request.uri().path().to_owned(), signed));
            request
        });
        let server = LoopbackServer::start(move |listener| {
            let router = Server::builder()
                .layer(record)
                .add_service(messaging)
                .add_optional_service(produce);
            router.serve_with_incoming(TcpListenerStream::new(listener))
        });
        Self { address: server.address.clone(), state, server }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// A topic with queues of broker `a` here.
    pub fn topic(&self, name: &str, queues: i32, accepts: v2::MessageType) {
        let brokers = vec![("a".to_owned(), self.address.clone(), queues)];
        self.state().topics.insert(name.to_owned(), Topic { brokers, accepts: vec![accepts] });
    }

    /// Scripts the next calls of this RPC.
    pub fn script(&self, rpc: &'static str, scripts: impl IntoIterator<Item = Script>) {
        self.state().scripts.entry(rpc).or_default().extend(scripts);
    }

    pub fn calls(&self, rpc: &str) -> usize {
        self.state().calls.get(rpc).copied().unwrap_or_default()
    }

    pub fn bodies(&self) -> Vec<String> {
        let text = |stored: &Stored| String::from_utf8_lossy(&stored.message.body).into_owned();
        self.state().stored.iter().map(text).collect()
    }

    /// The bodies of unacknowledged messages.
    pub fn left(&self) -> Vec<String> {
        let text = |stored: &Stored| String::from_utf8_lossy(&stored.message.body).into_owned();
        self.state().stored.iter().filter(|stored| !stored.done).map(text).collect()
    }

    /// Stores a message as if a producer had sent it.
    pub fn put(&self, topic: &str, body: &str, group: Option<&str>) {
        let system = v2::SystemProperties {
            message_id: format!("id-{body}"),
            message_group: group.map(str::to_owned),
            body_encoding: v2::Encoding::Identity.into(),
            ..Default::default()
        };
        let message = v2::Message {
            topic: Some(v2::Resource { name: topic.to_owned(), ..Default::default() }),
            system_properties: Some(Box::new(system)),
            body: body.to_owned().into(),
            ..Default::default()
        };
        self.state().store(message);
    }

    /// Ends every connection and takes no new one.
    pub fn kill(&mut self) {
        self.server.kill();
    }
}

impl State {
    /// Counts a call, and returns its script.
    pub fn called(&mut self, rpc: &'static str) -> Option<Script> {
        *self.calls.entry(rpc).or_default() += 1;
        self.scripts.get_mut(rpc).and_then(VecDeque::pop_front)
    }

    pub fn store(&mut self, message: v2::Message) -> v2::SendResultEntry {
        let system = message.system_properties.clone().unwrap_or_default();
        // Like RaftMQ: a message that is here is not stored again.
        let known = self.stored.iter().find(|stored| {
            let known = stored.message.system_properties.as_ref();
            known.is_some_and(|known| known.message_id == system.message_id)
        });
        let offset = match known {
            Some(known) => known.offset,
            None => {
                let offset = i64::try_from(self.stored.len()).expect("few");
                self.stored.push(Stored {
                    message,
                    offset,
                    attempt: 0,
                    in_flight: false,
                    done: false,
                    visible: Instant::now(),
                });
                offset
            }
        };
        let transactional = system.message_type() == v2::MessageType::Transaction;
        let delayed = system.delivery_timestamp.is_some();
        v2::SendResultEntry {
            status: Some(status(Code::Ok)),
            offset,
            transaction_id: if transactional { format!("tx-{offset}") } else { String::new() },
            recall_handle: if delayed { format!("recall-{offset}") } else { String::new() },
            message_id: system.message_id,
        }
    }

    pub fn send(&mut self, request: SendMessageRequest) -> v2::SendMessageResponse {
        self.batches.push(request.messages.len());
        let decode = |bytes| v2::Message::decode(bytes).expect("a message");
        let entries = request.messages.into_iter().map(|bytes| self.store(decode(bytes))).collect();
        v2::SendMessageResponse { status: Some(status(Code::Ok)), entries }
    }
}

pub fn status(code: Code) -> v2::Status {
    v2::Status { code: code.into(), message: code.as_str_name().to_owned() }
}

/// Waits for a condition.
pub async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "{what} did not come true");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
