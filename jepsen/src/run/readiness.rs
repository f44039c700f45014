//! Probes a node's `/ready` throughout a run.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::recorder::Recorder;
use crate::db::Cluster;
use crate::history::Observation;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A node must notice within this time that its group cannot serve.
const WINDOW_MS: u64 = 20_000;

/// Records each window throughout which the node was ready, until dropped.
pub(super) async fn probe(cluster: Arc<Cluster>, index: usize, recorder: Arc<Recorder>) {
    let mut ready_since = None;
    loop {
        let probed = Arc::clone(&cluster);
        let ready = tokio::task::spawn_blocking(move || probed.nodes[index].is_ready()).await;
        ready_since = matches!(ready, Ok(true)).then(|| ready_since.unwrap_or_else(Instant::now));
        if ready_since.is_some_and(|since| since.elapsed() >= Duration::from_millis(WINDOW_MS)) {
            let node = cluster.nodes[index].name.clone();
            recorder.observe(Observation::StayedReady { node, ms: WINDOW_MS });
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}
