//! Counts of sends and deliveries by hour and day.

pub(crate) mod commands;
pub(crate) mod keys;
pub(crate) mod state;

pub(crate) use commands::RecordTraffic;
