//! Connected clients: their Telemetry streams, and the sessions that report them to leaders.

pub(crate) mod denials;
pub(crate) mod open_sessions;
pub(crate) mod registry;
pub(crate) mod session;
pub mod settings;
pub(crate) mod table;
pub(crate) mod telemetry;
pub(crate) mod verifications;
