//! Registration with a NameServer.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::stream::Empty;
use proto::{
    admin::change_request::Change,
    registry::{
        RegisterRequest, RegisterResponse, SnapshotRequest, SnapshotResponse, UnregisterRequest,
        UnregisterResponse,
        registry_server::{Registry, RegistryServer},
    },
    v2::Permission,
};
use tonic::{
    Request, Response, Status,
    transport::{Server, server::TcpIncoming},
};

use crate::{
    admin_changes::{change, put},
    harness::{Node, eventually, within},
};

/// Long enough for a change and a stop to happen while a registration is in flight.
const RESPONSE_DELAY: Duration = Duration::from_millis(300);

/// Records the topics that are registered, and responds after a delay.
#[derive(Clone)]
struct SlowNameServer {
    delay: Duration,
    topics: Arc<Mutex<Option<Vec<String>>>>,
    topics_at_deregistration: Arc<Mutex<Option<Vec<String>>>>,
}

impl SlowNameServer {
    fn start(delay: Duration) -> (Self, String) {
        let this = Self { delay, topics: Arc::default(), topics_at_deregistration: Arc::default() };
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        let service = RegistryServer::new(this.clone());
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        (this, address)
    }

    /// A report has all topics, or their changes. A removed topic has no placement.
    fn record(&self, report: RegisterRequest) {
        let mut topics = self.topics.lock().unwrap();
        if report.has_topics {
            *topics = Some(Vec::new());
        }

        let Some(names) = topics.as_mut() else { return };
        for route in report.topics {
            names.retain(|name| *name != route.topic);
            names.extend((!route.placement.is_empty()).then_some(route.topic));
        }
    }

    fn topics(&self) -> Option<Vec<String>> {
        self.topics.lock().unwrap().clone()
    }
}

#[tonic::async_trait]
impl Registry for SlowNameServer {
    async fn register(
        &self,
        request: Request<RegisterRequest>,
    ) -> Result<Response<RegisterResponse>, Status> {
        self.record(request.into_inner());
        tokio::time::sleep(self.delay).await;
        Ok(Response::new(RegisterResponse::default()))
    }

    async fn unregister(
        &self,
        _: Request<UnregisterRequest>,
    ) -> Result<Response<UnregisterResponse>, Status> {
        *self.topics_at_deregistration.lock().unwrap() = self.topics();
        Ok(Response::new(UnregisterResponse {}))
    }

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<SnapshotResponse>, Status> {
        Err(Status::unimplemented("snapshot"))
    }

    type WatchStream = Empty<Result<SnapshotResponse, Status>>;

    async fn watch(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Err(Status::unimplemented("watch"))
    }
}

/// A NameServer keeps the last topics of a broker group that has stopped.
#[tokio::test]
async fn a_stop_registers_the_last_topic_change_despite_an_unresponsive_nameserver() {
    let (_unresponsive, first) = SlowNameServer::start(Duration::from_secs(3600));
    let (slow, second) = SlowNameServer::start(RESPONSE_DELAY);
    let node = Node::with(|config| config.namesrv.0 = vec![first, second]).await;
    let client = node.client("c").await;
    put(&client, "orders", 1, Permission::ReadWrite).await;
    eventually("the topic is registered", || async {
        slow.topics().filter(|topics| topics == &["orders"])
    })
    .await;

    assert_eq!(change(&client, Change::DeleteTopic("orders".into())).await, None);
    within("the node stops", node.stop()).await;
    assert_eq!(*slow.topics_at_deregistration.lock().unwrap(), Some(Vec::new()));
}
