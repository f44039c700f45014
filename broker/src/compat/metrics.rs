//! Metrics.

pub use crate::metrics::{
    Metrics, Rpc, Sample,
    rates::{Flow, Rates, Tally, Windows},
    rocketmq::NodeLabels,
    standing::{BrokerGroupStats, ClientLibrary, Lag},
};

#[doc(hidden)]
pub use self::{BrokerGroupStats as Standing, ClientLibrary as Program, NodeLabels as Base};

pub mod rates {
    pub use crate::metrics::rates::{Flow, Rates, TICK, Tally, Windows};
}
