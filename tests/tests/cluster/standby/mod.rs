//! Standbys in a second region: failover, planned switch, and the way back.

mod failover;
mod links;
pub(crate) mod regions;
mod stores;
mod switch;

const TOPIC: &str = "orders";
