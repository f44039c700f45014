//! Opens the broker's ports.

use raftmq_console::{Console, DEV_ADDRESS};
use tokio::net::TcpListener;

use super::error::ServerError;
use crate::settings::Config;

async fn bind(key: &'static str, address: &str) -> Result<TcpListener, ServerError> {
    let failed = |source| ServerError::Listen { key, address: address.to_owned(), source };
    gateway_core::listener::bind(address).await.map_err(failed)
}

/// If the port that `--dev` chose is taken, any free one will do.
async fn bind_console(config: &Config) -> Result<Option<Console>, ServerError> {
    let address = config.console.as_str();
    if address.is_empty() {
        return Ok(None);
    }
    let listener = match bind("console", address).await {
        Err(_) if config.dev && address == DEV_ADDRESS => bind("console", "127.0.0.1:0").await?,
        bound => bound?,
    };
    Ok(Some(Console::new(listener, address, &config.console_hosts)))
}

fn local_addr(
    key: &'static str,
    address: &str,
    listener: &TcpListener,
) -> Result<std::net::SocketAddr, ServerError> {
    let failed = |source| ServerError::Listen { key, address: address.to_owned(), source };
    listener.local_addr().map_err(failed)
}

/// The bound ports, except the one for Raft.
pub(super) struct Listeners {
    /// The client listeners, in configured order.
    pub(super) ports: Vec<TcpListener>,
    pub(super) bound: Vec<std::net::SocketAddr>,
    /// The advertised addresses.
    pub(super) advertised: Vec<String>,
    /// The port of the HTTP endpoints, until they are started.
    pub(super) metrics: Option<TcpListener>,
    pub(super) metrics_addr: Option<std::net::SocketAddr>,
    pub(super) console: Option<Console>,
}

impl Listeners {
    pub(super) async fn bind(config: &Config) -> Result<Self, ServerError> {
        let mut ports = Vec::new();
        let mut bound = Vec::new();
        let mut advertised = Vec::new();
        for (address, configured) in config.listen.0.iter().zip(config.advertised()) {
            let port = bind("listen", address).await?;
            let at = local_addr("listen", address, &port)?;
            // Port 0 means any port, so advertise the one that was bound.
            advertised.push(match configured.rsplit_once(':') {
                Some((host, "0")) => format!("{host}:{}", at.port()),
                _ => configured.clone(),
            });
            ports.push(port);
            bound.push(at);
        }
        let classic = bound.get(config.remoting.listener_index(0)).unwrap_or(&bound[0]);
        ports.extend(config.remoting.bind_vip(*classic).await);

        let metrics = match config.metrics.as_str() {
            "" => None,
            address => Some(bind("metrics", address).await?),
        };
        let metrics_addr = match &metrics {
            Some(listener) => Some(local_addr("metrics", &config.metrics, listener)?),
            None => None,
        };
        let console = bind_console(config).await?;
        Ok(Self { ports, bound, advertised, metrics, metrics_addr, console })
    }
}
