//! Starts tiered storage, and keeps a replica that cannot reach the objects from starting or leading.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt;
use rand::seq::IteratorRandom;
use tokio::task::JoinSet;
use tokio::time::sleep;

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

/// `None` without `tier.url`. Its threads end with `tasks`.
pub(super) async fn open(
    config: &Config,
    state: &SharedState,
    tasks: &mut JoinSet<()>,
) -> Result<Option<Arc<Tier>>> {
    let Some(url) = &config.tier.url else {
        let tier = &state.read().tier;
        let (objects, url) = (tier.live_objects(), &tier.header.url);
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
    tasks.spawn(avoid_leading(Arc::clone(broker)).boxed());
}

async fn avoid_leading(broker: Arc<Broker>) {
    let (group, mut backoff) = (&broker.replica.group, INTERVAL);
    loop {
        sleep(INTERVAL).await;
        if !broker.view.lacks_objects() {
            backoff = INTERVAL;
        } else if broker.replica.is_leader() {
            let status = group.status();
            let others =
                status.members.iter().filter(|it| it.voter && it.node_id != status.node_id);
            let Some(successor) = others.map(|it| it.node_id).choose(&mut rand::rng()) else {
                continue;
            };
            if let Ok(leader) = group.transfer_leader(Some(successor)).await {
                tracing::warn!(%leader, "tier.url is not set here, or does not reach the objects: leadership transferred");
                sleep(backoff).await;
                backoff = MAX_BACKOFF.min(2 * backoff);
            }
        }
    }
}
