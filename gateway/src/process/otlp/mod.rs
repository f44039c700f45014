//! A node's metrics for an OpenTelemetry collector: the same figures as on `/metrics`, pushed by
//! OTLP over HTTP with protobuf bodies.
//!
//! A collector that is away costs nothing but its figures of that time: counters are cumulative, so
//! the next push that arrives has everything.

mod page;
mod push;
mod wire;

use std::{sync::Arc, time::Duration};

use prost::Message as _;
use proto::clock::wall_now;
use tracing::{info, warn};

use crate::off_thread;

pub use push::{Endpoint, PushError};

/// There are no shorter pauses between pushes: making a page costs what a scrape of it costs.
pub const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// What tells this node's figures from those of others.
#[derive(Debug, Clone)]
pub struct Node {
    /// What it is: `raftmq-broker`.
    pub service: &'static str,
    /// The cluster's name; empty for a node that is of none.
    pub cluster: String,
    /// Which one it is.
    pub instance: String,
}

/// Makes the page that `/metrics` shows.
pub type Page = Arc<dyn Fn() -> String + Send + Sync>;

/// Pushes until dropped.
pub async fn run(endpoint: Endpoint, interval: Duration, node: Node, page: Page) {
    let started = nanos();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut failing = false;
    loop {
        ticks.tick().await;
        // Away from the threads that serve clients, like a page that is asked for.
        let made = off_thread({
            let (page, node) = (Arc::clone(&page), node.clone());
            move || request(&page(), &node, started, nanos()).encode_to_vec()
        });
        let body = made.await;
        // One line when it stops to arrive, and one when it arrives again.
        match (push::push(&endpoint, body).await, failing) {
            (Ok(()), true) => info!(%endpoint, "OTLP export works again"),
            (Err(error), false) => {
                warn!(%endpoint, %error, "failed to export metrics to the OTLP collector");
            }
            (Ok(()), false) | (Err(_), true) => continue,
        }
        failing = !failing;
    }
}

fn nanos() -> u64 {
    wall_now().0.saturating_mul(1_000_000)
}

/// A page of metrics as OTLP has it.
fn request(page: &str, node: &Node, started: u64, now: u64) -> wire::ExportMetricsServiceRequest {
    let mut attributes = vec![
        wire::attribute("service.name", node.service),
        wire::attribute("service.instance.id", &node.instance),
        wire::attribute("service.version", env!("CARGO_PKG_VERSION")),
    ];
    if !node.cluster.is_empty() {
        attributes.push(wire::attribute("service.namespace", &node.cluster));
    }
    let resource = wire::Resource { attributes };
    let scope = wire::InstrumentationScope {
        name: "raftmq".into(),
        version: env!("CARGO_PKG_VERSION").into(),
    };
    let metrics = page::metrics(page, started, now);
    wire::ExportMetricsServiceRequest {
        resource_metrics: vec![wire::ResourceMetrics {
            resource: Some(resource),
            scope_metrics: vec![wire::ScopeMetrics { scope: Some(scope), metrics }],
        }],
    }
}
