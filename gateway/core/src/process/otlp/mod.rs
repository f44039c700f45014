//! Pushes the metrics of `/metrics` to an OpenTelemetry collector, as OTLP over HTTP with protobuf
//! bodies.
//!
//! An unreachable collector only misses the samples of that period: counters are cumulative, so the
//! next successful push has the full totals.

mod convert;
mod push;

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use opentelemetry_proto::tonic::{
    collector::metrics::v1::ExportMetricsServiceRequest,
    common::v1::InstrumentationScope,
    metrics::v1::{ResourceMetrics, ScopeMetrics},
    resource::v1::Resource,
};
use prost::Message as _;
use proto::ErrorChain;
use proto::clock::wall_now;
use tracing::{info, warn};

use self::convert::attribute;
use super::blocking::run_blocking;

pub use push::Endpoint;

/// Minimum time between pushes: each costs as much as a scrape.
pub(crate) const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The resource attributes that identify this node's metrics.
#[derive(Debug, Clone)]
pub struct Node {
    /// `service.name`, such as `raftmq-broker`.
    pub service: &'static str,
    /// `service.namespace`: the cluster's name, or empty if the node belongs to none.
    pub cluster: String,
    /// `service.instance.id`.
    pub instance: String,
}

/// Renders the body of `/metrics`.
pub type RenderMetrics = Arc<dyn Fn() -> String + Send + Sync>;

/// Pushes until dropped.
pub async fn run(endpoint: Endpoint, interval: Duration, node: Node, render: RenderMetrics) {
    /// Boxed here, so that the HTTP client is compiled once and not in each caller's crate.
    fn boxed(
        endpoint: Endpoint,
        interval: Duration,
        node: Node,
        render: RenderMetrics,
    ) -> BoxFuture<'static, ()> {
        Box::pin(push_periodically(endpoint, interval, node, render))
    }
    boxed(endpoint, interval, node, render).await;
}

async fn push_periodically(
    endpoint: Endpoint,
    interval: Duration,
    node: Node,
    render: RenderMetrics,
) {
    let started = nanos();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut failing = false;
    loop {
        ticks.tick().await;
        // On the blocking pool, like a scrape.
        let encoded = run_blocking({
            let render = Arc::clone(&render);
            let node = node.clone();
            move || request(&render(), &node, started, nanos()).encode_to_vec()
        });
        let body = encoded.await;
        // Log only the first failure and the recovery.
        match (push::push(&endpoint, body).await, failing) {
            (Ok(()), true) => info!(%endpoint, "OTLP export works again"),
            (Err(error), false) => {
                warn!(%endpoint, error = %ErrorChain(&error), "failed to export metrics to the OTLP collector");
            }
            (Ok(()), false) | (Err(_), true) => continue,
        }
        failing = !failing;
    }
}

fn nanos() -> u64 {
    wall_now().0.saturating_mul(1_000_000)
}

/// Builds the export request from OpenMetrics text.
fn request(text: &str, node: &Node, started: u64, now: u64) -> ExportMetricsServiceRequest {
    let mut attributes = vec![
        attribute("service.name", node.service),
        attribute("service.instance.id", &node.instance),
        attribute("service.version", env!("CARGO_PKG_VERSION")),
    ];
    if !node.cluster.is_empty() {
        attributes.push(attribute("service.namespace", &node.cluster));
    }
    let resource = Resource { attributes, ..Resource::default() };
    let scope = InstrumentationScope {
        name: "raftmq".into(),
        version: env!("CARGO_PKG_VERSION").into(),
        ..InstrumentationScope::default()
    };
    let metrics = convert::metrics(text, started, now);
    ExportMetricsServiceRequest {
        resource_metrics: vec![ResourceMetrics {
            resource: Some(resource),
            scope_metrics: vec![ScopeMetrics {
                scope: Some(scope),
                metrics,
                ..ScopeMetrics::default()
            }],
            ..ResourceMetrics::default()
        }],
    }
}
