//! Tiered storage in a run: its settings, and the counts that show that it was used.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use proto::admin;
use tokio::time::timeout;

use super::recorder::Recorder;
use crate::db::{Cluster, Member, http};
use crate::history::Observation;

pub(super) const PROFILE: &str = "tiered";
/// A tiered run is inconclusive unless both are positive.
pub(super) const COUNTS: [&str; 2] = ["offloaded_messages", "tier_fetched_bytes"];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates a store that all replicas share, and returns their settings.
pub(super) fn create_store(scratch: &Path) -> Result<[(String, String); 2]> {
    let store = std::path::absolute(scratch.join("tier"))?;
    fs::create_dir_all(&store).with_context(|| store.display().to_string())?;
    Ok([
        ("tier.url".to_owned(), format!("file://{}", store.display())),
        ("tier.local_time".to_owned(), "1s".to_owned()),
    ])
}

/// Records [`COUNTS`] after the final reads. The bytes are those of the replica that fetched least,
/// since each one has served a replay.
pub(super) async fn record_counts(cluster: &Cluster, recorder: &Recorder) {
    let mut offloaded = 0;
    let mut fetched = u64::MAX;
    for node in &cluster.nodes {
        offloaded = offloaded.max(offloaded_messages(cluster, node).await.unwrap_or(0));
        fetched = fetched.min(fetched_bytes(node).await.unwrap_or(0));
    }
    for (what, count) in COUNTS.into_iter().zip([offloaded, fetched]) {
        recorder.observe(Observation::Count { what: what.to_owned(), count });
    }
}

async fn offloaded_messages(cluster: &Cluster, node: &Member) -> Option<u64> {
    let request = admin::TierStatusRequest {
        broker_name: cluster.broker_name().to_owned(),
        ..Default::default()
    };
    let mut admin = cluster.rpc(node).signed_admin();
    let status = timeout(REQUEST_TIMEOUT, admin.tier_status(request)).await.ok()?.ok()?;
    Some(status.get_ref().topics.iter().map(|topic| topic.offloaded_messages).sum())
}

async fn fetched_bytes(node: &Member) -> Option<u64> {
    let metrics = http::get_async(node.metrics(), "/metrics").await.ok()?;
    let (_, bytes) = http::samples(&metrics)
        .find(|(series, _)| series.starts_with("raftmq_tier_fetched_bytes_total"))?;
    bytes.to_string().parse().ok()
}
