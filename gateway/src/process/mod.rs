//! Process plumbing that both servers share: settings, logging and metrics endpoints.

pub(crate) mod blocking;
pub mod http_endpoints;
pub mod layers;
pub(crate) mod log_level;
pub mod logging;
pub mod otlp;
pub mod server_config;
