//! Starts tiered storage, and keeps a replica that cannot use the store from starting or leading.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use gateway_core::AdminFanout;
use proto::admin::{DescribeReplicasRequest, admin_server::Admin};
use raft::NodeId;
use rand::seq::IteratorRandom;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Request;

use super::store_runtime::StoreRuntime;
use crate::machine::SharedState;
use crate::operations::{self, Broker};
use crate::settings::Config;
use crate::tier::Tier;

/// Two, so that reads go on while an upload is hashed.
const THREADS: usize = 2;
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a transfer doubles up to this, since all replicas may lack the objects.
const MAX_BACKOFF: Duration = Duration::from_mins(10);
/// A leader that has failed to use the store for this long hands over to a replica that can. By
/// then the followers have noticed an outage that affects them too.
const HANDOVER_AFTER: Duration = Duration::from_secs(25);

type Peers = AdminFanout;

/// `None` without `tier.url`. Its threads end with `tasks`.
pub(super) async fn open(
    config: &Config,
    state: &SharedState,
    tasks: &mut JoinSet<()>,
) -> Result<Option<Arc<Tier>>> {
    let Some(url) = &config.tier.url else {
        let tier = &state.read().tier;
        let objects = tier.live_objects();
        let url = &tier.header.url;
        ensure!(
            objects == 0,
            "tier.url is not set, but {objects} objects at {url} hold messages of this broker group; set it again"
        );
        return Ok(None);
    };
    let runtime =
        StoreRuntime::new("tier", THREADS).context("start the threads of tiered storage")?;
    let tier = Arc::new(
        Tier::new(url, config, state.clone(), runtime.handle().clone()).context("tier.url")?,
    );
    let checked = Arc::clone(&tier);
    let check = tier.run(async move { checked.check_at_start().await });
    check.await.context("tier.url has changed; set it back, or copy the objects")?;
    tasks.spawn(runtime.run().boxed());
    Ok(Some(tier))
}

pub(super) fn start(broker: &Arc<Broker>, tasks: &mut JoinSet<()>) {
    if let Some((ops, tier)) = broker.tier.as_ref().zip(broker.view.tier.as_ref()) {
        broker.replica.metrics.add_tier(Arc::clone(&tier.metrics));
        operations::tier::task::watch(ops, tasks);
    }
}

/// Whether this replica should not be given the leadership. A leader decides in [`avoid_leading`],
/// since an outage of the store must not move it.
pub(super) fn is_unfit(broker: &Broker) -> bool {
    let fails = broker.view.tier.as_ref().is_some_and(|tier| tier.unusable_for().is_some());
    broker.view.lacks_objects() || fails && !broker.replica.is_leader()
}

/// Runs until dropped.
pub(super) async fn avoid_leading(broker: Arc<Broker>, peers: Peers) {
    let mut backoff = INTERVAL;
    loop {
        sleep(INTERVAL).await;
        let failing = broker.view.tier.as_ref().and_then(|tier| tier.unusable_for());
        if !broker.view.lacks_objects() && failing.is_none_or(|time| time < HANDOVER_AFTER) {
            backoff = INTERVAL;
        } else if broker.replica.is_leader()
            && let Some(successor) = choose_successor(&broker, &peers).await
            && let Ok(leader) = broker.replica.group.transfer_leader(Some(successor)).await
        {
            tracing::warn!(%leader, "this replica cannot use the store of tier.url: leadership transferred");
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    }
}

/// A voter that can use the store, unless this replica can again. If the fault is in this replica's
/// settings, any other voter is worth a try.
async fn choose_successor(broker: &Broker, peers: &Peers) -> Option<NodeId> {
    let request = DescribeReplicasRequest { broker_name: broker.name().to_string() };
    let response = peers.describe_replicas(Request::new(request)).await;
    let groups = response.map(|response| response.into_inner().groups).unwrap_or_default();
    let replicas = groups.iter().flat_map(|group| &group.replicas);
    let able: Vec<_> = replicas
        .filter(|replica| replica.reaches_tier)
        .map(|replica| NodeId(replica.node_id))
        .collect();
    let status = broker.replica.group.status();
    let voters =
        status.members.iter().filter(|member| member.voter && member.node_id != status.node_id);
    let voters = voters.map(|member| member.node_id);
    let best = voters.clone().filter(|voter| able.contains(voter)).choose(&mut rand::rng());
    if broker.view.lacks_objects() {
        return best.or_else(|| voters.choose(&mut rand::rng()));
    }
    let best = best?;
    let tier = broker.view.tier.as_ref()?;
    let own = Arc::clone(tier);
    tier.run(async move { own.try_store().await }).await.is_err().then_some(best)
}
