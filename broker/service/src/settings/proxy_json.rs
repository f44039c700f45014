//! Translates RocketMQ's `rmq-proxy.json`, together with the `broker.conf` that belongs to it. The
//! broker then serves the proxy's ports as well.

use std::path::Path;

use gateway_core::{
    layers::{Assignment, LayerError, Properties, dialect::PROXY},
    server_config::ServerConfig,
};

use super::{
    Config,
    broker_conf::{self, ProxyListeners, Translation},
};

const DEFAULT_GRPC_PORT: u16 = 8081;

/// Our key, RocketMQ's, and its default beside the file.
const TLS_FILES: [(&str, &str, &str); 2] = [
    ("tls.certificate_file", "tlsCertPath", "tls/rocketmq.crt"),
    ("tls.key_file", "tlsKeyPath", "tls/rocketmq.key"),
];

/// Puts the settings of both files before those `given` elsewhere. `broker.conf` overrides the
/// proxy's file.
pub(super) fn translate(
    path: &Path,
    mut file: Properties,
    given: &mut Vec<Assignment>,
) -> Result<[Translation; 2], LayerError> {
    given.splice(..0, file.take_native(Config::keys()));
    let mut proxy = Translation::new(file, &PROXY);
    let broker_conf = match proxy.file.take("brokerConfigPath") {
        Some(entry) => Some(entry.value.into()),
        None => Some(path.with_file_name("broker.conf")).filter(|beside| beside.is_file()),
    };
    let mut ports = vec![proxy.port("grpcServerPort", DEFAULT_GRPC_PORT)?];
    if let Some(entry) = proxy.file.take("remotingListenPort") {
        ports.push(entry.parse("a port number")?);
    }
    let host = proxy.file.take("localServeAddr").map(|entry| entry.value);
    let host = proxy.file.get("remotingAccessAddr").map(|entry| entry.value.clone()).or(host);
    let listeners = ProxyListeners { ports, host, are_all: broker_conf.is_none() };
    let broker = match broker_conf {
        Some(path) => Properties::read_properties(&path)?,
        None => Properties::parse(path.display().to_string(), "")?,
    };
    let broker = broker_conf::translate(broker, given, listeners)?;

    let has_auth_mode = given.iter().any(|setting| setting.key == "auth.mode");
    proxy.access_control(has_auth_mode)?;
    proxy.require_users("enableACL", has_auth_mode)?;
    proxy.mapped_keys()?;
    proxy.metrics()?;
    // In test mode, which is the default, RocketMQ too uses a self-signed certificate.
    if let Some(mode) = proxy.flag("tlsTestModeEnable", false)? {
        for (ours, theirs, default) in TLS_FILES {
            proxy.settings.push(match proxy.file.take(theirs) {
                Some(entry) => entry.translated(ours, &entry.value),
                None => mode.translated(ours, path.with_file_name(default).display().to_string()),
            });
        }
    }
    given.splice(..0, proxy.settings.drain(..));
    Ok([broker, proxy])
}
