//! Connections to access points.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail};
use proto::{
    address::is_loopback_address,
    remoting::{Frame, client::require_success},
};
use raftmq_client::{ClientCertificate, ClientConfig, Credentials, Tls, Transport};
use tonic::{
    Request,
    transport::{Channel, Endpoint},
};

/// Connect timeout for each address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of keep-alive pings, which end a call if its connection is dead.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// The interval and the timeout of those pings if there is another address to continue at. Together
/// they are shorter than the timeout of a call.
const QUICK_KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const QUICK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// Large enough that flow control does not stall a batch of large messages.
const WINDOW_BYTES: u32 = 8 << 20;
const FRAME_BYTES: u32 = 64 << 10;

/// Splits a list such as `a:9876;b:9876` at `;`, as RocketMQ's tools do, and at `,`.
pub(crate) fn addresses(list: &str) -> Vec<&str> {
    proto::address::split_list(list).filter(|address| !address.is_empty()).collect()
}

/// Connects to `HOST:PORT` over plaintext HTTP/2.
pub(crate) async fn dial_one(address: &str) -> Result<Channel> {
    Connector::default().dial_one(address).await
}

/// The socket addresses of `HOST:PORT`; none if it does not resolve in time.
pub(crate) async fn resolve(address: &str) -> Vec<std::net::SocketAddr> {
    proto::net::resolve(address).await.unwrap_or_default()
}

/// Opens connections and signs requests. The default is anonymous and plaintext.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connector {
    credentials: Option<Arc<Credentials>>,
    tls: Option<Arc<(Tls, Option<ClientCertificate>)>>,
    transport: Transport,
    /// Replaces the plaintext `transport` for other machines; see [`Self::with_tls_if_signed`].
    remote_transport: Option<Transport>,
    has_quick_keep_alive: bool,
}

impl Connector {
    pub(crate) fn new(
        credentials: Option<Credentials>,
        tls: Tls,
        certificate: Option<ClientCertificate>,
    ) -> Result<Self> {
        let transport = Transport::new(&tls, certificate.as_ref())?;
        let tls = Some(Arc::new((tls, certificate)));
        Ok(Self {
            credentials: credentials.map(Arc::new),
            tls,
            transport,
            remote_transport: None,
            has_quick_keep_alive: false,
        })
    }

    /// With credentials and no TLS settings, it reaches other machines over unverified TLS, which
    /// every server accepts. A signature that is overheard is valid for any request.
    pub(crate) fn with_tls_if_signed(self) -> Result<Self> {
        if self.credentials.is_none() || self.has_tls_settings() {
            return Ok(self);
        }
        Ok(Self { remote_transport: Some(Transport::new(&Tls::Unverified, None)?), ..self })
    }

    fn has_tls_settings(&self) -> bool {
        self.tls.as_deref().is_some_and(|(tls, _)| *tls != Tls::Off)
    }

    /// Whether the network cannot read the gRPC calls to this address.
    pub(crate) fn is_private(&self, address: &str) -> bool {
        self.has_tls_settings() || self.remote_transport.is_some() || is_loopback_address(address)
    }

    /// Its calls notice a frozen server within seconds, also in the middle of a response.
    pub(crate) fn with_quick_keep_alive(self) -> Self {
        Self { has_quick_keep_alive: true, ..self }
    }

    /// The same user without TLS.
    pub(crate) fn plaintext(&self) -> Self {
        Self { credentials: self.credentials.clone(), ..Self::default() }
    }

    /// The user that requests are signed as.
    pub(crate) fn user(&self) -> Option<&str> {
        self.credentials.as_deref().map(Credentials::access_key)
    }

    /// A request that is signed with the current time.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(credentials) = &self.credentials {
            credentials.sign(request.metadata_mut());
        }
        request
    }

    /// Makes one signed remoting request.
    pub(crate) async fn call_remoting(&self, address: &str, request: Frame) -> Result<Frame> {
        Ok(require_success(self.call_remoting_unchecked(address, request).await?)?)
    }

    /// Returns the response, whatever its code.
    pub(crate) async fn call_remoting_unchecked(
        &self,
        address: &str,
        mut request: Frame,
    ) -> Result<Frame> {
        if let Some(credentials) = &self.credentials {
            request = credentials.sign_frame(request);
        }
        proto::net::first_lookup(address).await;
        let connect = Box::pin(self.transport.connect_remoting(address));
        Ok(tokio::time::timeout(CONNECT_TIMEOUT, connect).await??.call_unchecked(request).await?)
    }

    /// An SDK configuration with the same credentials and TLS settings.
    pub(crate) fn client_config(&self, list: &str) -> Result<ClientConfig> {
        let mut config = ClientConfig::new(list)?;
        if let Some(credentials) = self.credentials.as_deref() {
            config = config.credentials(credentials.clone());
        }
        if let Some((tls, certificate)) = self.tls.as_deref().cloned() {
            config = config.tls(tls);
            if let Some(certificate) = certificate {
                config = config.client_certificate(certificate);
            }
        }
        if self.remote_transport.is_some() && !addresses(list).into_iter().all(is_loopback_address)
        {
            config = config.tls(Tls::Unverified);
        }
        Ok(config)
    }

    /// Connects to the first reachable address of the list, and returns it too.
    pub(crate) async fn dial(&self, list: &str) -> Result<(Channel, String)> {
        let mut refusals = Vec::new();
        for address in addresses(list) {
            match self.dial_one(address).await {
                Ok(channel) => return Ok((channel, address.to_owned())),
                Err(error) => refusals.push(format!("{error:#}")),
            }
        }
        if refusals.is_empty() {
            bail!("no address given; an address is HOST:PORT, for instance 127.0.0.1:9876");
        }
        let refusals = refusals.join("; ");
        if refusals.contains("TLS handshake") && self.has_tls_settings() {
            bail!(
                "{refusals}; unless it has just stopped, the server needs a certificate for that host from --tls-ca-file's CA"
            );
        }
        bail!(
            "{refusals}; is a NameServer or a broker listening there? (for `broker --dev`, give -n 127.0.0.1:8081)"
        )
    }

    pub(crate) async fn dial_one(&self, address: &str) -> Result<Channel> {
        let mut endpoint = Endpoint::from_shared(format!("http://{address}"))
            .with_context(|| format!("{address:?} is not an address such as 127.0.0.1:9876"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES);
        if self.has_quick_keep_alive {
            endpoint = endpoint
                .http2_keep_alive_interval(QUICK_KEEP_ALIVE_INTERVAL)
                .keep_alive_timeout(QUICK_KEEP_ALIVE_TIMEOUT);
        }

        let remote = self.remote_transport.as_ref().filter(|_| !is_loopback_address(address));
        let connected =
            Box::pin(remote.unwrap_or(&self.transport).connect_resolved(&endpoint)).await;
        connected.with_context(|| format!("connect to {address}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_addresses_is_split_at_either_mark() {
        assert_eq!(addresses("a:1;b:2, c:3"), ["a:1", "b:2", "c:3"]);
        assert!(addresses(" ; ").is_empty());
    }

    #[tokio::test]
    async fn a_refused_connection_says_what_to_do() {
        // A port that was free a moment ago and has no listener.
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let error =
            Connector::default().dial(&format!("127.0.0.1:{port}")).await.unwrap_err().to_string();
        assert!(error.contains(&port.to_string()) && error.contains("broker --dev"), "{error}");
        assert!(Connector::default().dial("").await.unwrap_err().to_string().contains("HOST:PORT"));
        assert!(Connector::default().dial("not an address").await.is_err());
    }
}
