//! A leader that is the target of its own fan-out calls itself in process. Each test also runs over
//! a socket, and expects the same.

use std::{
    fs,
    future::pending,
    net::{IpAddr, Ipv4Addr},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use futures::StreamExt;
use gateway_core::{
    AdminSwitch, Caller, Gateway, LogLevel, NoLocal, Protected, Security, SecurityConfig,
    SharedDirectory,
    admin::Origin,
    auth::{Access, AuthConfig, AuthMode, Signature},
    server::Services,
    transport::TlsMode,
};
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use proto::{
    admin::{
        Error, SkipTierObjectRequest, SkipTierObjectResponse, admin_server::Admin, error::Fate,
    },
    mock::RpcResult,
    users::{Account, Record, Secret},
};
use sha1::Sha1;
use tempfile::NamedTempFile;
use tokio::{net::TcpListener, sync::oneshot, task::JoinHandle, time::timeout};
use tonic::{Request, Response, Status, body::Body};
use tower::util::MapRequestLayer;

use crate::mocks::{capacity, config, eventually, fanout, group, publish};

const USER: &str = "alice";
const KEY: &str = "the secret key of a user";
const SOURCE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// Names of objects that decide what the leader does.
const HANGS: &str = "hangs";
const FAILS: &str = "fails";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    Socket,
    InProcess,
}

const LINKS: [Link; 2] = [Link::Socket, Link::InProcess];

/// The broker's own admin service.
#[derive(Clone, Default)]
struct Leader {
    calls: Arc<Mutex<Vec<Call>>>,
}

struct Call {
    caller: Caller,
    /// Closed once the call has ended or was cancelled.
    running: oneshot::Sender<()>,
}

impl Leader {
    fn take_call(&self) -> Option<Call> {
        self.calls.lock().pop()
    }
}

#[tonic::async_trait]
impl proto::mock::PartialAdmin for Leader {
    async fn skip_tier_object(
        &self,
        request: Request<SkipTierObjectRequest>,
    ) -> RpcResult<SkipTierObjectResponse> {
        let (running, _held) = oneshot::channel();
        let call = Call { caller: Caller::of(&request), running };
        self.calls.lock().push(call);
        match request.get_ref().name.as_str() {
            HANGS => pending().await,
            FAILS => Err(Status::internal("the store is broken")),
            _ => Ok(Response::new(SkipTierObjectResponse::default())),
        }
    }
}

/// The leader of the only broker group, with `auth.mode = enforce`.
struct Node {
    admin: Arc<dyn Admin>,
    leader: Leader,
    security: Security,
    sockets: Arc<AtomicUsize>,
    /// The calls seen by a layer of the server, such as the broker's check of operator tokens.
    layered_calls: Arc<AtomicUsize>,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), tonic::transport::Error>>,
}

impl Node {
    async fn start(link: Link) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let listener = port.local_addr().expect("bound");
        let address = listener.to_string();
        let security = security_with_user(USER);
        let transport = security.transport();
        if link == Link::InProcess {
            transport.set_own_address(&address, listener);
        }
        let directory = Arc::new(SharedDirectory::default());
        publish(&directory, vec![group("broker-a", 1, Some(&address), &[&address])], vec![]);
        // The gateway knows no leader, so that it makes no calls of its own.
        let unaware = Arc::new(SharedDirectory::default());
        let gateway = Gateway::start(&security, config(), capacity(), Arc::new(NoLocal), unaware);
        let leader = Leader::default();
        let switch = AdminSwitch::new(transport.clone(), leader.clone(), directory);
        let admin = Arc::new(Protected(switch));
        let users = Arc::new(fanout(Arc::default()));

        let sockets = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&sockets);
        let incoming = security.incoming(vec![port], 100).inspect(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        });
        let layered_calls = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&layered_calls);
        let layer = MapRequestLayer::new(move |request: http::Request<Body>| {
            count.fetch_add(1, Ordering::Relaxed);
            request
        });
        let (stop, stopped) = oneshot::channel();
        let server = tokio::spawn(
            Services::new(&gateway, Arc::clone(&admin), &users, LogLevel::default())
                .layer(layer)
                .serve(incoming, async { stopped.await.unwrap_or(()) }),
        );
        Self { admin, leader, security, sockets, layered_calls, stop, server }
    }

    /// A request as the console makes it, which has not passed through the gRPC server.
    fn request(&self, object: &str) -> Request<SkipTierObjectRequest> {
        let message = SkipTierObjectRequest { name: object.to_owned(), ..Default::default() };
        let mut request = Request::new(message);
        request.extensions_mut().insert(sign_in(&self.security, USER));
        request.extensions_mut().insert(Origin::new("console", SOURCE));
        request
    }

    async fn call(&self, request: Request<SkipTierObjectRequest>) -> Result<(), Error> {
        let response = self.admin.skip_tier_object(request).await.expect("a response");
        response.into_inner().error.map_or(Ok(()), Err)
    }
}

fn security_with_user(name: &str) -> Security {
    let secret_file = NamedTempFile::new().expect("a file");
    fs::write(&secret_file, "the secret that the nodes of the cluster share").expect("written");
    let auth = AuthConfig {
        mode: AuthMode::Enforce,
        secret_file: secret_file.path().to_owned(),
        ..Default::default()
    };
    let unset = Path::new("");
    let config = SecurityConfig {
        auth: &auth,
        tls_mode: TlsMode::Optional,
        certificate_file: unset,
        key_file: unset,
        ca_file: unset,
    };
    let security = Security::load(config, vec!["localhost:1".into()]).expect("valid settings");
    let account = Account {
        secret: Some(Secret { key: KEY.into() }),
        super_user: true,
        ..Account::default()
    };
    let record = Record { name: name.into(), version: 1, account: Some(account) };
    security.authorizer().expect("enforced").users().set_own("cluster", vec![Arc::new(record)]);
    security
}

fn sign_in(security: &Security, user: &str) -> Access {
    let mac = Hmac::<Sha1>::new_from_slice(KEY.as_bytes()).expect("any length");
    let code = mac.finalize().into_bytes();
    let signature = Signature { user, content: &[], code: &code, time: None };
    security.authorizer().expect("enforced").authenticate(Ok(signature), SOURCE)
}

#[tokio::test]
async fn a_call_passes_the_layers_of_the_server_without_a_socket() {
    for link in LINKS {
        let node = Node::start(link).await;
        node.call(node.request("object")).await.expect("done");
        let caller = node.leader.take_call().expect("a call").caller;
        assert!(caller.hop, "{link:?}");
        assert_eq!(caller.access.expect("a principal").user(), USER, "{link:?}");
        assert_eq!(node.layered_calls.load(Ordering::Relaxed), 1, "{link:?}");
        assert_eq!(node.sockets.load(Ordering::Relaxed), usize::from(link == Link::Socket));
    }
}

#[tokio::test]
async fn the_leader_authorizes_a_call_again() {
    let mut errors = Vec::new();
    for link in LINKS {
        let node = Node::start(link).await;
        let mut request = node.request("object");
        // Only the first check knows this user, as if it was deleted during the call.
        request.extensions_mut().insert(sign_in(&security_with_user("bob"), "bob"));
        errors.push(node.call(request).await.expect_err("an unknown user"));
        assert_eq!(node.layered_calls.load(Ordering::Relaxed), 1, "{link:?}");
        assert!(node.leader.take_call().is_none(), "{link:?}");
    }
    assert_eq!(errors[0], errors[1]);
}

#[tokio::test]
async fn a_change_is_audited_once() {
    let log = NamedTempFile::new().expect("a file");
    let writer = Arc::new(log.reopen().expect("it exists"));
    // The subscriber is global, so the log has the records of other tests too.
    tracing_subscriber::fmt().with_writer(writer).init();
    for link in LINKS {
        let node = Node::start(link).await;
        let object = format!("audited-{link:?}");
        node.call(node.request(&object)).await.expect("done");
        let text = fs::read_to_string(&log).expect("readable");
        let records: Vec<_> = text.lines().filter(|line| line.contains(&object)).collect();
        assert_eq!(records.len(), 1, "{records:?}");
        for field in [USER, "console", "SkipTierObject", "done"] {
            assert!(records[0].contains(field), "{records:?}");
        }
    }
}

#[tokio::test]
async fn the_size_limit_and_the_errors_of_the_leader_are_the_same() {
    let too_large = "x".repeat(1 << 18);
    for (object, expected) in [(&*too_large, "limit of 262144"), (FAILS, "the store is broken")] {
        let mut errors = Vec::new();
        for link in LINKS {
            let node = Node::start(link).await;
            let error = node.call(node.request(object)).await.expect_err("refused");
            assert!(error.message.contains(expected), "{link:?}: {error:?}");
            errors.push(error);
        }
        assert_eq!(errors[0], errors[1]);
    }
}

#[tokio::test]
async fn a_call_ends_at_its_deadline_with_an_unknown_outcome() {
    let limit = Duration::from_secs(2);
    for link in LINKS {
        let node = Node::start(link).await;
        let mut request = node.request(HANGS);
        request.set_timeout(limit);
        let result = timeout(5 * limit, node.call(request)).await.expect("it ends in time");
        assert_eq!(result.expect_err("timed out").fate(), Fate::Unknown, "{link:?}");
        let call = node.leader.take_call().expect("a call");
        assert!(call.caller.remaining(Instant::now()) < limit, "{link:?}");
        eventually("the leader stops", || call.running.is_closed().then_some(())).await;
    }
}

#[tokio::test]
async fn a_cancelled_call_stops_at_the_leader() {
    for link in LINKS {
        let node = Node::start(link).await;
        let call = tokio::select! {
            result = node.call(node.request(HANGS)) => panic!("{link:?}: {result:?}"),
            call = eventually("the leader is called", || node.leader.take_call()) => call,
        };
        eventually("the leader stops", || call.running.is_closed().then_some(())).await;
    }
}

#[tokio::test]
async fn an_idle_connection_does_not_delay_the_stop() {
    for link in LINKS {
        let node = Node::start(link).await;
        node.call(node.request("object")).await.expect("done");
        drop(node.stop);
        let ended = timeout(Duration::from_secs(10), node.server).await.expect("it stops in time");
        ended.expect("no panic").expect("no error");
    }
}
