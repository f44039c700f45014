//! HTTP endpoints served during startup, which may have to wait for other replicas.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use gateway_core::http_endpoints::HttpEndpoints;
use gateway_core::{build_info, supervisor::Readiness};
use raft::Startup;
use serde_json::json;

use super::endpoints::NodeEndpoints;

/// An empty OpenMetrics text exposition.
const NO_METRICS: &str = "# EOF\n";

/// Serves the startup status, and delegates to the node's endpoints once it has started.
#[derive(Debug)]
pub(crate) struct StartupEndpoints {
    broker_name: String,
    node_id: AtomicU64,
    startup: Startup,
    node: OnceLock<Arc<NodeEndpoints>>,
}

impl StartupEndpoints {
    /// Reports the progress of `startup`.
    pub(crate) fn new(broker_name: &str, node_id: u64, startup: Startup) -> Arc<Self> {
        let broker_name = broker_name.to_owned();
        let node_id = node_id.into();
        Arc::new(StartupEndpoints { broker_name, node_id, startup, node: OnceLock::new() })
    }

    pub(crate) fn set_node_id(&self, node_id: u64) {
        self.node_id.store(node_id, Ordering::Relaxed);
    }

    /// Switches to the endpoints of the started node.
    ///
    /// # Panics
    /// If called twice.
    pub(crate) fn open(&self, node: Arc<NodeEndpoints>) {
        assert!(self.node.set(node).is_ok(), "a node starts once");
    }

    /// How far this node is from being ready.
    pub(crate) fn readiness(&self) -> Readiness {
        if let Some(node) = self.node.get() {
            return node.readiness();
        }

        let reason = self.starting_reason();
        if self.startup.waits_for().is_some() {
            Readiness::Waiting { reason }
        } else {
            Readiness::Working { reason }
        }
    }

    fn starting_reason(&self) -> String {
        format!("starting: {}{}", self.starting(), super::endpoints::dns_failures())
    }

    fn starting(&self) -> String {
        self.startup.waits_for().unwrap_or_else(|| "replaying the log".to_owned())
    }
}

impl HttpEndpoints for StartupEndpoints {
    fn metrics(&self) -> String {
        self.node.get().map_or_else(|| NO_METRICS.to_owned(), |node| node.metrics())
    }

    fn not_ready(&self) -> Option<String> {
        match self.node.get() {
            Some(node) => node.not_ready(),
            None => Some(self.starting_reason()),
        }
    }

    fn hand_over(&self) -> Option<BoxFuture<'static, ()>> {
        self.node.get()?.hand_over()
    }

    fn status(&self) -> String {
        match self.node.get() {
            Some(node) => node.status(),
            None => json!({
                "broker_name": self.broker_name,
                "node_id": self.node_id.load(Ordering::Relaxed),
                "starting": self.starting(),
                "build": build_info::status(),
            })
            .to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_starts_is_not_ready_and_says_who_it_is() {
        let lobby = StartupEndpoints::new("broker-a", 3, Startup::default());
        let why = lobby.not_ready().expect("it is not ready");
        assert!(why.starts_with("starting: "), "{why}");
        let status: serde_json::Value = serde_json::from_str(&lobby.status()).expect("JSON");
        assert_eq!((&status["broker_name"], &status["node_id"]), (&json!("broker-a"), &json!(3)));
        assert!(why.contains(status["starting"].as_str().expect("a text")));
        assert_eq!(lobby.metrics(), "# EOF\n");
    }
}
