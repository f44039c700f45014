//! Released names that were replaced.

use std::net::SocketAddr;

use proto::registry::SnapshotResponse;

use crate::{
    server::NameServer,
    state::{State, WatchCursor},
};

impl NameServer {
    #[doc(hidden)]
    pub fn pages_address(&self) -> Option<SocketAddr> {
        self.metrics_address()
    }
}

impl State {
    #[doc(hidden)]
    pub fn news(
        &self,
        cluster: &str,
        listener: usize,
        cursor: Option<&WatchCursor>,
    ) -> (SnapshotResponse, WatchCursor) {
        self.changes_since(cluster, listener, cursor)
    }
}
