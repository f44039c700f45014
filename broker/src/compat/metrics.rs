//! Metrics.

pub use crate::monitoring::gauges::{BrokerGroupStats, Lag};
pub use crate::monitoring::label::{ClientLibrary, NodeLabels, Rpc};
pub use crate::monitoring::rates::{Flow, Rates, Tally, Windows};
pub use crate::monitoring::registry::{Metrics, Sample};

#[doc(hidden)]
pub use self::{BrokerGroupStats as Standing, ClientLibrary as Program, NodeLabels as Base};

pub mod rates {
    pub use crate::monitoring::rates::{Flow, Rates, TICK, Tally, Windows};
}
