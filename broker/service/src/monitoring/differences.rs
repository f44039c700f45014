//! The result of the last comparison of this broker group's replicas.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use proto::admin::ReplicaComparison;

#[derive(Debug)]
pub struct DifferenceGauges {
    builds: Gauge,
    settings: Gauge,
    not_compared: Gauge,
    shorter_limits: Gauge,
}

impl DifferenceGauges {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let mut gauge = |name: &str, help: &str| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        Self {
            builds: gauge("replica_builds", "Different builds among the replicas"),
            settings: gauge(
                "replica_settings_differing",
                "Settings that differ between the replicas",
            ),
            not_compared: gauge("replicas_not_compared", "Replicas whose settings are unknown"),
            shorter_limits: gauge(
                "replica_limits_shorter",
                "Limits of this replica that would delete sooner than those in force",
            ),
        }
    }

    pub(crate) fn set_shorter_limits(&self, count: usize) {
        self.shorter_limits.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub fn update(&self, comparison: &ReplicaComparison) {
        let builds = comparison.differences.iter().find(|difference| difference.setting.is_empty());
        let builds = builds.map_or(1, |difference| difference.values.len());
        let settings =
            comparison.differences.iter().filter(|difference| !difference.setting.is_empty());
        let not_compared = comparison.replicas.iter().filter(|replica| !replica.problem.is_empty());
        for (gauge, count) in [
            (&self.builds, builds),
            (&self.settings, settings.count()),
            (&self.not_compared, not_compared.count()),
        ] {
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
