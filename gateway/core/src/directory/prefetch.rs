//! Resolves the names of all brokers in advance, so that a leader change does not wait for DNS.

use std::sync::Arc;

use proto::net;
use tokio::time::timeout;

use super::Directory;

/// Runs until dropped.
pub(crate) async fn run(directory: Arc<dyn Directory>) {
    let mut changed = directory.changed();
    loop {
        for group in directory.groups().iter().filter_map(|name| directory.group(name)) {
            group.members.iter().for_each(|member| net::prefetch(&member.client_address));
        }
        if let Ok(Err(_closed)) = timeout(net::PREFETCH_INTERVAL, changed.changed()).await {
            return;
        }
    }
}
