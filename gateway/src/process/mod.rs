//! Process plumbing that both servers share: settings, logging and metrics endpoints.

pub mod layers;
pub(crate) mod log_level;
pub mod logging;
pub(crate) mod off_thread;
pub mod otlp;
pub mod pages;
