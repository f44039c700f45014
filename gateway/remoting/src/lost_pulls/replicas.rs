//! The other replicas of this node's broker group: their crashes, and their open pulls.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use gateway_core::{Gateway, forward::channels::Lane};
use parking_lot::{Mutex, MutexGuard};
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueId, classic,
    hop_rpc::{
        FindOpenPullsRequest, WatchReplicaRequest, classic_pulls_client::ClassicPullsClient,
    },
};
use tokio::{
    sync::watch,
    time::{interval, sleep, timeout},
};
use tonic::{Status, transport::Channel};
use tracing::info;

/// How long a replica holds a watch.
pub(super) const WATCH_TIME: Duration = Duration::from_millis(500);
/// A replica that responds later than this counts as unreachable.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Clients wait this long for a lost pull, so an older crash no longer matters.
pub(super) const PULL_TIMEOUT: Duration = Duration::from_secs(30);
const MEMBERS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Serving,
    Releasing,

    Unreachable,
}

pub(crate) struct Replicas {
    gateway: Gateway,
    /// By client address: the result of the last watch of each replica.
    watched: Mutex<HashMap<String, State>>,
    /// When a replica last stopped responding without having released its clients.
    last_crash: watch::Sender<Option<Instant>>,
}

impl Replicas {
    pub(crate) fn new(gateway: Gateway) -> Self {
        Self { gateway, watched: Mutex::default(), last_crash: watch::Sender::new(None) }
    }

    fn watched(&self) -> MutexGuard<'_, HashMap<String, State>> {
        self.watched.lock()
    }

    /// The last crash, if clients may still wait for pulls that it lost.
    pub(super) fn recent_crash(&self) -> Option<Instant> {
        self.last_crash.borrow().filter(|at| at.elapsed() < PULL_TIMEOUT)
    }

    pub(super) fn crashes(&self) -> watch::Receiver<Option<Instant>> {
        self.last_crash.subscribe()
    }

    fn addresses(&self, broker: &BrokerName) -> Vec<String> {
        let Some(view) = self.gateway.directory().group(broker) else { return Vec::new() };
        let own = &self.gateway.inner.config.access_point;

        let addresses = view.members.iter().map(|member| member.client_address.clone());
        addresses.filter(|address| !address.is_empty() && address != own).collect()
    }

    async fn client(&self, address: &str) -> Result<ClassicPullsClient<Channel>, Status> {
        let channels = &self.gateway.inner.forwarder.channels;
        match channels.get(address, Lane::Unary).await {
            Ok(channel) => Ok(ClassicPullsClient::new(channel)),
            Err(_) => Err(Status::unavailable("failed to connect")),
        }
    }

    /// Watches each of the other replicas, until dropped.
    pub(super) async fn watch_all(&self, broker: &BrokerName) {
        let mut watches = FuturesUnordered::new();
        let mut ticks = interval(MEMBERS_INTERVAL);
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                Some(()) = watches.next() => {}
            }

            for address in self.addresses(broker) {
                let mut watched = self.watched();
                if !watched.contains_key(&address) {
                    watched.insert(address.clone(), State::Serving);
                    watches.push(self.watch(broker, address));
                }
            }
        }
    }

    /// Returns once no member has this address.
    async fn watch(&self, broker: &BrokerName, address: String) {
        let mut may_hold_pulls = true;
        while self.addresses(broker).contains(&address) {
            // A replica that is down or stops responds at once.
            let pause = sleep(WATCH_TIME);
            let call = async {
                self.client(&address).await?.watch_replica(WatchReplicaRequest::default()).await
            };
            let state = match timeout(WATCH_TIME + RESPONSE_TIMEOUT, call).await {
                Ok(Ok(response)) if response.get_ref().is_releasing => State::Releasing,
                Ok(Ok(_)) => State::Serving,
                Ok(Err(_)) | Err(_) => State::Unreachable,
            };

            self.watched().insert(address.clone(), state);
            if may_hold_pulls && state == State::Unreachable {
                info!(%address, "a replica is unreachable; checking its consumers for lost pulls");
                self.last_crash.send_replace(Some(Instant::now()));
            }

            may_hold_pulls = state == State::Serving;
            if !may_hold_pulls {
                pause.await;
            }
        }
        self.watched().remove(&address);
    }

    /// Those of `queues` for which the consumer group may have an open pull at another replica. An
    /// unreachable replica counts as having none.
    pub(super) async fn with_open_pulls(
        &self,
        broker: &BrokerName,
        group: &ConsumerGroup,
        queues: &[Queue],
    ) -> HashSet<Queue> {
        let request = FindOpenPullsRequest {
            broker_name: broker.to_string(),
            group: group.to_string(),
            queues: to_wire(queues),
        };

        let mut addresses = self.addresses(broker);
        addresses.retain(|address| self.watched().get(address) != Some(&State::Unreachable));

        let request = &request;
        let calls = addresses.iter().map(|address| async move {
            let call = async { self.client(address).await?.find_open_pulls(request.clone()).await };
            match timeout(RESPONSE_TIMEOUT, call).await {
                Ok(Ok(response)) => from_wire(&response.get_ref().queues),
                Ok(Err(_)) | Err(_) => Vec::new(),
            }
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}

pub(super) fn to_wire(queues: &[Queue]) -> Vec<classic::Queue> {
    let convert = |queue: &Queue| classic::Queue { topic: queue.topic.to_string(), id: queue.id.0 };
    queues.iter().map(convert).collect()
}

/// Leaves out a queue with an invalid topic, which has no pulls.
pub(super) fn from_wire(queues: &[classic::Queue]) -> Vec<Queue> {
    let convert = |queue: &classic::Queue| {
        Some(Queue { topic: queue.topic.parse().ok()?, id: QueueId(queue.id) })
    };
    queues.iter().filter_map(convert).collect()
}
