//! The documentation of every key.

use gateway::{
    auth::keys as security,
    layers::{Keys, key},
    remoting,
};

/// All settings in the order in which they are printed: plain keys first, then tables.
pub(super) const KEYS: Keys = Keys(&[
    key(
        "listen",
        "Where brokers and clients connect: plaintext HTTP/2 and TLS on one port. HOST:PORT,HOST:PORT\nfor several networks: who comes in on one is told the addresses of brokers that belong to their\nlistener in the same place.",
    ),
    key("metrics", "HTTP for /metrics, /health, /ready, /status, /rocketmq/nsaddr. Empty: off."),
    key(
        "addresses",
        "All NameServers of the cluster, for /rocketmq/nsaddr: HOST:PORT;HOST:PORT.\nEmpty: this one.",
    ),
    key("workers", "Threads that serve requests."),
    key(
        "route.mode",
        "What routes name. access-point: the address that the client dialled; split: producers\nspread over the replicas; direct: the leader.",
    ),
    security::MODE,
    security::SECRET_FILE,
    security::INITIAL_USER_FILE,
    security::MAX_CLOCK_SKEW,
    security::CLIENT_UTC_OFFSETS,
    security::TRUSTED_PROXIES,
    remoting::ROUTE_KEY,
    remoting::ADVERTISE_KEY,
    remoting::VIP_KEY,
    key(
        "tls.certificates",
        "PEM file with the certificate chain. Empty: one is made at each start.",
    ),
    key("tls.key", "PEM file with its private key."),
    security::TLS_CA_FILE,
    security::TLS_MODE,
    key("limits.clients", "Clients that this access point keeps a registration of."),
    key("tracing.filter", "Which log lines: error, warn, info, debug, trace, or per module."),
    key("tracing.format", "Log lines on stderr: text or json."),
    key(
        "otlp.endpoint",
        "Where metrics are pushed to besides being shown: http://HOST:PORT of an OpenTelemetry\ncollector (OTLP over HTTP). Empty: nowhere.",
    ),
    key("otlp.interval", "Between two pushes; at least 1 s."),
]);
