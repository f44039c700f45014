//! Metrics.

pub use crate::node::metrics::{
    gauges::{BrokerGroupStats, ClientLibrary, Lag},
    label::{NodeLabels, Rpc},
    rates::{Flow, Rates, Tally, Windows},
    registry::{Metrics, Sample},
};

#[doc(hidden)]
pub use self::{BrokerGroupStats as Standing, ClientLibrary as Program, NodeLabels as Base};

pub mod rates {
    pub use crate::node::metrics::rates::{Flow, Rates, TICK, Tally, Windows};
}
