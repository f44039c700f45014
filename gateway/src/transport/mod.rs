//! Connection security: TLS, and the handshake by which nodes authenticate each other.
//!
//! Until a setting requires them, a node offers both and falls back if its peer lacks one. This
//! lets a running cluster enable them node by node.

mod dial;
mod handshake;
mod stream;
mod tls;

use std::{
    io,
    path::PathBuf,
    sync::{Arc, Mutex, RwLock},
    time::Instant,
};

use tokio::{
    signal::unix::{SignalKind, signal},
    task::spawn_blocking,
};
use tracing::{error, info};

pub use self::tls::{TlsConfig, TlsError, TlsMode};
pub(crate) use self::{
    handshake::{ClusterSecret, MAGIC},
    stream::Stream,
};

/// Where certificates and the cluster secret come from, and whether peers must have them.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Settings {
    pub tls_mode: TlsMode,
    /// The certificate chain and its key, as PEM. `None`: self-signed for `addresses`.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// `host:port` by which this node is dialled.
    pub addresses: Vec<String>,
    /// If set, other nodes are dialled over TLS.
    pub ca_file: Option<PathBuf>,
    /// If set, this node takes part in the node handshake.
    pub secret_file: Option<PathBuf>,
    /// Whether other nodes must know the secret.
    pub require_secret: bool,
}

/// Certificates or the cluster secret cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("auth.secret_file {path}: {why}")]
    Secret { path: PathBuf, why: String },
}

/// How a node secures its connections. Clones share a reload. The default dials in plaintext.
#[derive(Debug, Clone, Default)]
pub struct Transport(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    settings: Settings,
    keys: RwLock<Arc<Keys>>,
    /// When a failed handshake was last logged.
    warned: Mutex<Option<Instant>>,
}

/// The contents of the files.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    pub(crate) server: Option<TlsConfig>,
    client: Option<Arc<rustls::ClientConfig>>,
    pub(crate) secret: Option<ClusterSecret>,
}

impl Transport {
    /// Reads the files.
    ///
    /// # Errors
    /// One cannot be read or used.
    pub fn load(settings: Settings) -> Result<Self, TransportError> {
        let keys = RwLock::new(Arc::new(Keys::load(&settings)?));
        Ok(Self(Arc::new(Inner { settings, keys, ..Inner::default() })))
    }

    /// Accepts plaintext, and TLS with this certificate.
    pub(crate) fn with_certificate(tls: TlsConfig) -> Self {
        let keys = RwLock::new(Arc::new(Keys { server: Some(tls), ..Keys::default() }));
        Self(Arc::new(Inner { keys, ..Inner::default() }))
    }

    /// Reads the files again, for new connections.
    ///
    /// # Errors
    /// As for [`Self::load`]; the old contents stay in use.
    pub fn reload(&self) -> Result<(), TransportError> {
        let keys = Arc::new(Keys::load(&self.0.settings)?);
        *self.0.keys.write().expect("no holder panics") = keys;
        Ok(())
    }

    /// A task that reloads on each SIGHUP. From this call on, the signal does not end the process.
    ///
    /// # Errors
    /// The signal handler cannot be installed.
    pub fn reload_on_hangup(&self) -> io::Result<impl Future<Output = ()> + use<>> {
        let (mut hangups, transport) = (signal(SignalKind::hangup())?, self.clone());
        Ok(async move {
            while hangups.recv().await.is_some() {
                let transport = transport.clone();
                let reloaded = spawn_blocking(move || transport.reload()).await;
                match reloaded.expect("reading files does not panic") {
                    Ok(()) => info!("certificates and cluster secret reloaded"),
                    Err(error) => error!(
                        error = &error as &dyn std::error::Error,
                        "failed to reload certificates and cluster secret; the old ones stay in use"
                    ),
                }
            }
        })
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub(crate) fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.0.keys.read().expect("no holder panics"))
    }
}

impl Keys {
    fn load(settings: &Settings) -> Result<Self, TransportError> {
        let identity = match &settings.certificate {
            Some((chain, key)) => tls::Identity::read(chain, key)?,
            None => tls::Identity::self_signed(&tls::host_names(&settings.addresses))?,
        };
        let roots = settings.ca_file.as_deref().map(tls::read_roots).transpose()?;
        let client_roots = roots.clone().filter(|_| settings.tls_mode == TlsMode::Mutual);
        let secret = settings.secret_file.as_ref().map(|path| {
            ClusterSecret::read(path)
                .map_err(|why| TransportError::Secret { path: path.clone(), why })
        });
        Ok(Self {
            server: Some(identity.server(client_roots)?),
            client: roots.map(|roots| identity.client(roots)).transpose()?,
            secret: secret.transpose()?,
        })
    }
}
