//! Reports this build in a server's log, status and metrics.

use prometheus_client::{metrics::gauge::ConstGauge, registry::Registry};
use proto::{admin::BuildInfo, build_info};
use serde_json::{Value, json};

/// Writes the first line of the log of `program`.
pub fn log_start(program: &str) {
    let BuildInfo { version, commit, feature_level, .. } = build_info::current();
    tracing::info!(%version, %commit, feature_level, "starting {program}");
}

/// The `build` object of `/status`.
pub fn status() -> Value {
    let BuildInfo { version, commit, feature_level, .. } = build_info::current();
    json!({ "version": version, "commit": commit, "feature_level": feature_level })
}

/// Adds `raftmq_build_info` to a registry whose prefix is `raftmq`.
pub fn register_metric(registry: &mut Registry) {
    let BuildInfo { version, commit, feature_level, .. } = build_info::current();
    let labels =
        [("version", version), ("commit", commit), ("feature_level", feature_level.to_string())];
    let labels = labels.into_iter().map(|(name, value)| (name.into(), value.into()));
    registry.sub_registry_with_labels(labels).register(
        "build_info",
        "Always 1; the labels identify this build",
        ConstGauge::new(1_i64),
    );
}
