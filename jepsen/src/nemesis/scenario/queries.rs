//! Queries that a scenario issues itself, at its critical moment.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::task::JoinSet;

use crate::client::Wire;
use crate::history::{Call, Key, Process};
use crate::nemesis::Tools;
use crate::run::perform_once;

/// Queries these queues' maximum offsets at one node, concurrently and without retries. Returns
/// when all queries have completed or timed out.
pub(super) async fn max_offsets(tools: &Arc<Tools>, index: usize, keys: impl Iterator<Item = Key>) {
    let mut queries = JoinSet::new();
    for key in keys {
        let tools = Arc::clone(tools);
        queries.spawn(async move {
            let process = tools.asks.process.fetch_add(1, Ordering::Relaxed);
            let mut wire = Wire::new(&tools.asks.known, tools.cluster.points("scenario"), index);
            let call = Call::MaxOffset { key };
            perform_once(&tools.recorder, Process::Client(process), &mut wire, &call).await;
        });
    }
    queries.join_all().await;
}
