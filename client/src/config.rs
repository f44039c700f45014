//! Connection settings and timeouts.

use std::time::Duration;

use proto::{ClientId, v2};

use crate::{
    ClientCertificate, ConfigError, Credentials, Discovery, Error, Tls,
    address::{self, Address},
    ids,
};

/// Timeout of one attempt, except for long polls. The official clients use the same.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const HEARTBEAT: Duration = Duration::from_secs(10);
const ROUTE_REFRESH: Duration = Duration::from_secs(30);

/// Settings common to producers and consumers. Clone it to build several of them.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    pub(crate) discovery: Discovery,
    pub(crate) namespace: String,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) tls: Tls,
    pub(crate) client_certificate: Option<ClientCertificate>,
    pub(crate) request_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) heartbeat: Duration,
    pub(crate) route_refresh: Duration,
    pub(crate) client_id: Option<String>,
    pub(crate) direct: bool,
}

impl ClientConfig {
    /// Connects through these access points (NameServers, brokers or proxies), for example
    /// `10.0.0.1:9876;10.0.0.2:9876`. When one fails, the next is tried.
    ///
    /// # Errors
    /// An address is not `host:port`.
    pub fn new(access_points: &str) -> Result<Self, Error> {
        Ok(Self::discovered_by(Discovery::fixed(access_points)?))
    }

    /// Discovers the access points as RocketMQ's clients do: from `option` if it is given, else
    /// from the environment variable `NAMESRV_ADDR`, else from the HTTP endpoint in
    /// `ROCKETMQ_NAMESRV_DOMAIN`.
    ///
    /// # Errors
    /// None of them is set, or the value is invalid.
    pub fn discover(option: Option<&str>) -> Result<Self, Error> {
        Ok(Self::discovered_by(Discovery::discover(option)?))
    }

    /// Gets the access points from `discovery`.
    #[must_use]
    pub fn discovered_by(discovery: Discovery) -> Self {
        Self {
            discovery,
            namespace: String::new(),
            credentials: None,
            tls: Tls::Off,
            client_certificate: None,
            request_timeout: REQUEST_TIMEOUT,
            connect_timeout: CONNECT_TIMEOUT,
            heartbeat: HEARTBEAT,
            route_refresh: ROUTE_REFRESH,
            client_id: None,
            direct: true,
        }
    }

    /// Sets the namespace of topics and consumer groups. Default: none.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = namespace.into();
        self
    }

    /// Signs every request with these credentials. Default: anonymous.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Sets the TLS mode. Default: plaintext.
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = tls;
        self
    }

    /// Sets the certificate for mutual TLS. Requires [`Self::tls`]. Default: none.
    #[must_use]
    pub fn client_certificate(mut self, certificate: ClientCertificate) -> Self {
        self.client_certificate = Some(certificate);
        self
    }

    /// Sets the timeout of one attempt of a call, except for long polls. Default: 3 s.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Sets the timeout for establishing a connection. Default: 2 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets the interval between heartbeats. Default: 10 s.
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.heartbeat = interval;
        self
    }

    /// Sets the interval between route refreshes. A failed call also triggers one. Default: 30 s.
    #[must_use]
    pub fn route_refresh_interval(mut self, interval: Duration) -> Self {
        self.route_refresh = interval;
        self
    }

    /// Sets the client id, which must be unique among all clients. Default: the host name, the
    /// process id and a random number.
    #[must_use]
    pub fn client_id(mut self, id: impl Into<String>) -> Self {
        self.client_id = Some(id.into());
        self
    }

    /// Whether to watch the cluster's topology and connect to leaders directly. An access point
    /// that does not serve the topology is used for all calls. Disable this if the brokers' own
    /// addresses are unreachable from the client. Default: on.
    #[must_use]
    pub fn direct(mut self, direct: bool) -> Self {
        self.direct = direct;
        self
    }

    pub(crate) fn check(&self) -> Result<ClientId, Error> {
        let durations = [
            ("the request timeout", self.request_timeout),
            ("the connect timeout", self.connect_timeout),
            ("the heartbeat interval", self.heartbeat),
            ("the route refresh interval", self.route_refresh),
        ];
        if let Some((setting, _)) = durations.iter().find(|(_, wait)| wait.is_zero()) {
            return Err(ConfigError::Zero { setting }.into());
        }
        let id = self.client_id.clone().unwrap_or_else(ids::client_id);
        Ok(id.parse()?)
    }

    /// The wire form of a name in the client's namespace.
    pub(crate) fn resource(&self, name: &str) -> v2::Resource {
        v2::Resource { resource_namespace: self.namespace.clone(), name: name.to_owned() }
    }
}

impl Discovery {
    /// A fixed list of access points.
    ///
    /// # Errors
    /// An address is not `host:port`.
    pub fn fixed(access_points: &str) -> Result<Self, Error> {
        let addresses: Vec<Address> = address::list(access_points)?;
        Ok(Self::from_list(addresses))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_make_no_sense_are_refused() {
        let config = ClientConfig::new("127.0.0.1:9876").unwrap();
        assert!(config.check().is_ok());
        assert!(config.clone().heartbeat_interval(Duration::ZERO).check().is_err());
        assert!(config.client_id(" ").check().is_err());
        assert!(ClientConfig::new("nonsense").is_err());
    }
}
