//! Help texts, parsers and checks of the settings that both servers have. The `auth` and
//! `remoting` tables are declared in their own modules.

use std::time::Duration;

use crate::{
    auth::InvalidSetting,
    layers::{Key, key},
    otlp::{Endpoint, INTERVAL_MIN},
};

/// The key `workers`.
pub const WORKERS_KEY: Key = key(
    "workers",
    "Threads that serve requests. By default, one for each CPU that the process may use.",
);
/// The default of `workers` if the number of CPUs is unknown.
pub(crate) const WORKERS_DEFAULT: usize = 2;

/// The default of `workers`: the CPUs that the affinity mask and the cgroup quota allow.
pub fn default_workers() -> usize {
    std::thread::available_parallelism().map_or(WORKERS_DEFAULT, usize::from)
}

/// The key `route.mode`.
pub const ROUTE_MODE: Key = key(
    "route.mode",
    "Addresses in the routes of gRPC clients. access-point: the one that the client dialled.\nsplit: producers are spread over the replicas. direct: the leader's.",
);

/// The help text of the TLS certificate, whose key differs between the servers.
pub const CERTIFICATE_HELP: &str =
    "PEM file with the certificate chain. Empty: self-signed at each start.";

/// The key `tracing.filter`.
pub const TRACING_FILTER: Key =
    key("tracing.filter", "Log level: error, warn, info, debug or trace; or one per module.");
/// The key `tracing.format`.
pub const TRACING_FORMAT: Key = key("tracing.format", "Format of the log on stderr: text or json.");

/// The key `otlp.endpoint`.
pub const OTLP_ENDPOINT: Key = key(
    "otlp.endpoint",
    "http://HOST:PORT of an OpenTelemetry collector to push metrics to (OTLP over HTTP).\nEmpty: off.",
);
/// The key `otlp.interval`.
pub const OTLP_INTERVAL: Key = key("otlp.interval", "Time between pushes; at least 1 s.");
/// The default of `otlp.interval`, which is RocketMQ's.
pub const OTLP_INTERVAL_DEFAULT: Duration = Duration::from_mins(1);

/// Parses a switch.
///
/// # Errors
/// The text is neither `true` nor `false`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| "expected true or false".to_owned())
}

/// Parses `otlp.endpoint`; `None` if export is off.
///
/// # Errors
/// The text is not a collector's URL.
pub fn parse_otlp_endpoint(text: &str) -> Result<Option<Endpoint>, String> {
    (!text.is_empty()).then(|| text.parse()).transpose()
}

/// Validates the `otlp` table.
///
/// # Errors
/// The endpoint is invalid, or the interval is too short.
pub fn check_otlp(endpoint: &str, interval: Duration) -> Result<(), InvalidSetting> {
    parse_otlp_endpoint(endpoint)
        .map_err(|why| InvalidSetting::new(OTLP_ENDPOINT.name, endpoint, why))?;
    if interval < INTERVAL_MIN {
        let why = format!("must be at least {INTERVAL_MIN:?}");
        return Err(InvalidSetting::new(OTLP_INTERVAL.name, &format!("{interval:?}"), why));
    }
    Ok(())
}

/// Checks that the addresses of `listen` differ. Port 0 may repeat: each bind picks a free port.
///
/// # Errors
/// An address is listed twice.
pub fn check_distinct_listeners<'a>(
    listen: impl IntoIterator<Item = &'a str>,
) -> Result<(), InvalidSetting> {
    let mut seen = std::collections::BTreeSet::new();
    match listen.into_iter().find(|address| !address.ends_with(":0") && !seen.insert(*address)) {
        Some(address) => Err(InvalidSetting::new("listen", address, "is listed twice")),
        None => Ok(()),
    }
}
