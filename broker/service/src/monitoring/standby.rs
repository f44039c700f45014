//! The lag of the standbys, and whether a failover has superseded this node.

use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use proto::standby_rpc::{GetStatusResponse, Replica, Standing};

/// The last status. A broker group without standbys has only `superseded`.
#[derive(Debug, Default, Clone)]
pub struct StandbyGauges(Arc<Mutex<GetStatusResponse>>);

impl StandbyGauges {
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let this = StandbyGauges::default();
        registry.register_collector(Box::new(this.clone()));
        this
    }

    pub fn update(&self, status: GetStatusResponse) {
        *self.0.lock() = status;
    }
}

impl Collector for StandbyGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let status = self.0.lock();
        let mut gauge = |name, help, value: f64| {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
        };
        let standing = status.replica.as_ref().map(Replica::standing);
        let is_superseded = standing == Some(Standing::Superseded);
        gauge("superseded", "1 if a failover has left this node behind", is_superseded.into())?;
        if status.standbys.is_empty() || is_superseded {
            return Ok(());
        }
        let connected = status.standbys.iter().filter(|standby| standby.is_connected).count();
        gauge("standby_replicas", "Standbys of the broker group", status.standbys.len() as f64)?;
        gauge("standby_replicas_connected", "Standbys that this node reaches", connected as f64)?;
        if let Some(loss) = status.loss {
            let help = "Age of the oldest acknowledged entry that the best standby lacks";
            gauge("standby_lag_seconds", help, loss.lag_ms as f64 / 1e3)?;
            let help = "Acknowledged messages that the best standby lacks";
            gauge("standby_lag_messages", help, loss.messages as f64)?;
        }
        Ok(())
    }
}

/// Rows of `brokerStatus`; none without standbys.
pub(crate) fn entries(status: &GetStatusResponse) -> Vec<(&'static str, String)> {
    if status.standbys.is_empty() {
        return Vec::new();
    }
    let ids = |only_connected: bool| {
        let standbys =
            status.standbys.iter().filter(|standby| standby.is_connected || !only_connected);
        standbys.map(|standby| standby.node_id.to_string()).collect::<Vec<_>>().join(",")
    };
    let mut rows = vec![("standbyNodes", ids(false)), ("standbyNodesConnected", ids(true))];
    if let Some(loss) = status.loss {
        rows.push(("standbyLagMillis", loss.lag_ms.to_string()));
        rows.push(("standbyLagMessages", loss.messages.to_string()));
    }
    rows
}
