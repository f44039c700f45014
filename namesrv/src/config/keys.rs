//! The keys of all settings, with their help texts.

use gateway::{
    auth::keys as security,
    layers::{Keys, key},
    remoting,
};

/// All settings in the order in which they are printed: plain keys first, then tables.
pub(super) const KEYS: Keys = Keys(&[
    key(
        "listen",
        "Address for brokers and clients: gRPC and remoting, plaintext and TLS. HOST:PORT,HOST:PORT\nfor several networks: a client gets the brokers' addresses for the listener in that position.",
    ),
    key(
        "metrics",
        "HTTP address for /metrics, /health, /ready, /status and /rocketmq/nsaddr. Empty: off.",
    ),
    raftmq_console::CONSOLE_KEY,
    raftmq_console::HOSTS_KEY,
    key(
        "addresses",
        "All NameServers of the cluster, for /rocketmq/nsaddr: HOST:PORT;HOST:PORT.\nEmpty: this one.",
    ),
    key("workers", "Threads that serve requests."),
    key(
        "route.mode",
        "Addresses in the routes of gRPC clients. access-point: the one that the client dialled.\nsplit: producers are spread over the replicas. direct: the leader's.",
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
        "PEM file with the certificate chain. Empty: self-signed at each start.",
    ),
    key("tls.key", "PEM file with its private key."),
    security::TLS_CA_FILE,
    security::TLS_MODE,
    key("limits.clients", "Clients that can be registered with this access point."),
    key("tracing.filter", "Log level: error, warn, info, debug or trace; or one per module."),
    key("tracing.format", "Format of the log on stderr: text or json."),
    key(
        "otlp.endpoint",
        "http://HOST:PORT of an OpenTelemetry collector to push metrics to (OTLP over HTTP).\nEmpty: off.",
    ),
    key("otlp.interval", "Time between pushes; at least 1 s."),
]);
