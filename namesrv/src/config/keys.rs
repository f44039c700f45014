//! The keys of all settings, with their help texts.

use std::sync::LazyLock;

use gateway::{
    auth::keys as security,
    layers::{Key, key},
    remoting::RemotingConfig,
    server_config::{self as shared, AnySetting, Schema, Setting},
};

/// All settings.
pub(super) static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::new(FIELDS, SETTINGS));

/// The settings of this server alone that are not fields of `Config`. New ones go here.
const SETTINGS: &[&dyn AnySetting] = &[
    &CONNECTIONS,
    &gateway::capacity::LONG_POLLS,
    &gateway::capacity::SEND_BYTES,
    &gateway::capacity::RECEIVE_BYTES,
    #[cfg(test)]
    &TEST_SETTING,
];

pub(crate) const CONNECTIONS: Setting<usize> = Setting::new(
    "limits.connections",
    "10000",
    "Connections of clients and brokers; at the limit, those that have begun no request are closed.",
    |text| {
        text.parse()
            .ok()
            .filter(|it| *it > 0)
            .ok_or_else(|| "must be a number greater than 0".to_owned())
    },
);

#[cfg(test)]
pub(super) const TEST_SETTING: Setting<u64> =
    Setting::new("limits.test", "4KiB", "For tests.", proto::units::parse_size);

/// The keys of the fields of `Config`, in print order: plain keys first, then tables.
const FIELDS: &[&[Key]] = &[
    &[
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
        shared::WORKERS_KEY,
    ],
    shared::ROUTE_KEYS,
    security::AUTH_KEYS,
    RemotingConfig::KEYS,
    &[
        key("tls.certificates", shared::CERTIFICATE_HELP),
        key("tls.key", "PEM file with its private key."),
        security::TLS_CA_FILE,
        security::TLS_MODE,
        key("limits.clients", "Clients that can be registered with this access point."),
    ],
    shared::TRACING_KEYS,
    shared::OTLP_KEYS,
];
