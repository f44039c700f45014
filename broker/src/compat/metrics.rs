//! Metrics.

pub use crate::monitoring::gauges::{BrokerGroupStats, ClientLibrary, Lag};
pub use crate::monitoring::label::{NodeLabels, Rpc};
pub use crate::monitoring::rates::{Flow, Rates, Tally, Windows};
pub use crate::monitoring::registry::{Metrics, Sample};

#[doc(hidden)]
pub use self::{BrokerGroupStats as Standing, ClientLibrary as Program, NodeLabels as Base};

pub mod rates {
    pub use crate::monitoring::rates::{Flow, Rates, TICK, Tally, Windows};
}
