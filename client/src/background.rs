//! A client's background tasks: heartbeats, and the refresh of routes, access points and topology.

use std::{future::pending, sync::Arc, time::Duration};

use futures::future::join_all;
use proto::{
    header, limits,
    registry::{SnapshotRequest, registry_client::RegistryClient},
    v2,
};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};
use tracing::{debug, info};

use crate::{
    Error, Outcome,
    address::Address,
    client::Client,
    error::check,
    session::{self, STREAM_DEADLINE},
};

/// Minimum interval between route refreshes, which failing calls trigger.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(300);
/// Delay before the topology is watched again.
const TOPOLOGY_RETRY_DELAY: Duration = Duration::from_secs(1);
/// A NameServer sends an update at least every 5 s.
const TOPOLOGY_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of concurrent route requests.
const MAX_CONCURRENT_FETCHES: usize = 16;

/// Spawns the tasks that run until the client stops.
pub(crate) fn start(client: &Arc<Client>) {
    tokio::spawn(until_stopped(Arc::clone(client), heartbeats));
    tokio::spawn(until_stopped(Arc::clone(client), routes));
    tokio::spawn(until_stopped(Arc::clone(client), access_points));
    if client.config.direct {
        tokio::spawn(until_stopped(Arc::clone(client), topology));
    }
}

async fn until_stopped<F: Future<Output = ()>>(
    client: Arc<Client>,
    task: impl FnOnce(Arc<Client>) -> F,
) {
    let mut stop = client.stopped();
    tokio::select! {
        () = task(Arc::clone(&client)) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn heartbeats(client: Arc<Client>) {
    let every = client.config.heartbeat;
    let mut ticks = interval_at(Instant::now() + every, every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        join_all(client.sessions().iter().map(|address| heartbeat(&client, address))).await;
    }
}

/// Like any call that gets a response, this also marks a failed address healthy again.
async fn heartbeat(client: &Client, address: &Address) {
    let request = {
        let role = client.role.borrow();
        let group = role.group().map(|group| client.config.resource(group));
        v2::HeartbeatRequest { group, client_type: role.kind().into() }
    };
    let wait = client.config.request_timeout;
    let response =
        client
            .unary(address, request, wait, |mut rpc, request| async move {
                rpc.heartbeat(request).await
            })
            .await;
    let response = response.and_then(|response| check(address.as_str(), response.status.as_ref()));
    if let Err(error) = response {
        debug!(%address, %error, "heartbeat failed");
    }
}

async fn routes(client: Arc<Client>) {
    let every = client.config.route_refresh;
    let mut due = Instant::now() + every;
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(due) => {}
            () = client.refresh.notified() => {}
        }
        due = Instant::now() + every;
        for topics in client.known_topics().chunks(MAX_CONCURRENT_FETCHES) {
            let fetches = topics.iter().map(async |topic: &String| {
                if let Err(error) = client.fetch(topic).await {
                    debug!(%topic, %error, "route not refreshed");
                }
            });
            join_all(fetches).await;
        }
        session::reconcile(&client);
        sleep(MIN_REFRESH_INTERVAL).await;
    }
}

async fn access_points(client: Arc<Client>) {
    let Some(every) = client.config.discovery.refresh() else { return pending().await };
    loop {
        sleep(every).await;
        match client.config.discovery.find().await {
            Ok(found) => client.set_access_points(found),
            Err(error) => info!(%error, "failed to refresh the access points"),
        }
    }
}

/// Watches the leaders at any access point that serves the topology.
async fn topology(client: Arc<Client>) {
    loop {
        let mut unsupported = 0;
        let mut access = client.access_points();
        client.sort_by_health(&mut access);
        for address in &access {
            match watch(&client, address).await {
                // It does not serve the topology: a broker, or a third-party proxy.
                Err(error) if error.outcome() == Outcome::Rejected => unsupported += 1,
                Err(error) => debug!(%address, %error, "topology not watched"),
                Ok(()) => {}
            }
        }
        // If no access point serves it, that is unlikely to change soon.
        let delay = if unsupported == access.len() {
            client.config.route_refresh
        } else {
            TOPOLOGY_RETRY_DELAY
        };
        sleep(delay).await;
    }
}

/// Applies one NameServer's updates until the stream ends or times out.
async fn watch(client: &Client, address: &Address) -> Result<(), Error> {
    let failed = |status| Error::transport(address.as_str(), status);
    let timed_out = |_| Error::Timeout { address: address.to_string(), waited: TOPOLOGY_TIMEOUT };
    let mut registry = RegistryClient::new(client.pool.channel(address)?)
        .max_decoding_message_size(limits::GRPC_BYTES);
    let mut request = client.request(SnapshotRequest::default(), STREAM_DEADLINE);
    request.metadata_mut().insert(header::TOPIC_CHANGES, 1.into());
    let call = registry.watch(request);
    let opened = timeout(client.config.request_timeout, call).await.map_err(timed_out)?;
    let mut update = opened.map_err(failed)?.into_inner();
    while let Some(update) =
        timeout(TOPOLOGY_TIMEOUT, update.message()).await.map_err(timed_out)?.map_err(failed)?
    {
        let changed = client.topology.write().is_ok_and(|mut topology| topology.apply(&update));
        if changed {
            debug!(%address, "a leader changed");
            client.refresh.notify_one();
        }
    }
    Ok(())
}
