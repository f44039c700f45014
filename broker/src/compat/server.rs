//! Starts and stops a broker.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use gateway_core::{LogLevel, SecurityError, listener};
use proto::operator::SecretError;
use raft::Runtimes;

use crate::node::server::error::{ServerError as Current, is_removal};
use crate::node::server::{start, wait_for_failure};
use crate::service_compat::config::{Config, Loaded};
use crate::settings::EffectiveConfig;
use crate::{store, store::data_dir::DataDirError};

pub use crate::node::server::Server;

impl Server {
    /// Starts a broker. When this returns it accepts clients.
    ///
    /// # Errors
    /// See [`ServerError`]. A failed start changes nothing that would prevent a start with
    /// corrected settings.
    pub fn start_with(
        effective: EffectiveConfig,
        log: LogLevel,
    ) -> BoxFuture<'static, Result<Server, ServerError>> {
        Box::pin(async { Server::start_on(Runtimes::current(), effective, log).await })
    }

    /// Like [`Self::start_with`], with consensus on `runtimes`.
    ///
    /// # Errors
    /// See [`ServerError`].
    pub fn start_on(
        runtimes: Runtimes,
        effective: EffectiveConfig,
        log: LogLevel,
    ) -> BoxFuture<'static, Result<Server, ServerError>> {
        start(runtimes, effective, log).map_err(ServerError::from).boxed()
    }

    /// Like [`Self::start_with`], for settings that were built in code.
    pub async fn start(config: Config) -> Result<Server, ServerError> {
        Server::start_logging(config.into(), LogLevel::default()).await
    }

    #[doc(hidden)]
    pub async fn start_logging(loaded: Loaded, log: LogLevel) -> Result<Server, ServerError> {
        Server::start_with(EffectiveConfig::new(loaded), log).await
    }

    /// Waits until the broker fails. After [`ServerError::StateDamaged`] a restart can recover.
    pub async fn failed(&mut self) -> ServerError {
        wait_for_failure(self).await.into()
    }
}

/// The broker could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A port is in use, or the address is not local.
    #[error("listen on {address} ({key})")]
    Listen {
        /// The setting.
        key: &'static str,
        /// Its value.
        address: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The secret cannot be read.
    #[error("read raft_secret_file {path}")]
    Secret {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The operators' secret cannot be used.
    #[error("read admin.secret_file {path}")]
    OperatorSecret {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: SecretError,
    },
    /// The certificate cannot be used.
    #[error("set up TLS")]
    Tls(#[from] listener::TlsError),
    /// A file of the `auth` or `tls` settings cannot be used.
    #[error(transparent)]
    Security(SecurityError),
    /// The state cannot be opened.
    #[error("open the state in {path}")]
    State {
        /// Its directory.
        path: PathBuf,
        /// The underlying error.
        source: store::Error,
    },
    /// The state is corrupt and cannot be removed.
    #[error("remove the corrupt state in {path}")]
    RemoveState {
        /// Its directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The state is corrupt. The next start discards it.
    #[error("the state in {path} is corrupt")]
    StateDamaged {
        /// Its directory.
        path: PathBuf,
    },
    /// Consensus cannot start.
    #[error("start replication")]
    Raft(#[from] raft::Error),
    /// Consensus had to stop: a failed disk, or peers that refuse this node.
    #[error("replication failed")]
    Failed(#[source] Arc<raft::Error>),
    /// The gRPC server ended unexpectedly.
    #[error("serve clients")]
    Serve(#[source] tonic::transport::Error),
}

impl ServerError {
    /// Whether the node stops because it was removed from its group.
    pub fn is_removal(&self) -> bool {
        matches!(self, ServerError::Failed(error) if is_removal(error))
    }
}

impl From<SecurityError> for ServerError {
    fn from(error: SecurityError) -> Self {
        Current::from(error).into()
    }
}

impl From<Current> for ServerError {
    fn from(error: Current) -> Self {
        match error {
            Current::DataDir(error) => Self::DataDir(error),
            Current::Listen { key, address, source } => Self::Listen { key, address, source },
            Current::Secret { path, source } => Self::Secret { path, source },
            Current::OperatorSecret { path, source } => Self::OperatorSecret { path, source },
            Current::Tls(error) => Self::Tls(error),
            Current::Security(error) => Self::Security(error),
            Current::State { path, source } => Self::State { path, source },
            Current::RemoveState { path, source } => Self::RemoveState { path, source },
            Current::StateDamaged { path } => Self::StateDamaged { path },
            Current::Raft(error) => Self::Raft(error),
            Current::Failed(error) => Self::Failed(error),
            Current::Serve(error) => Self::Serve(error),
            // What the releases returned, for lack of a variant.
            Current::Backup { data_dir, source } | Current::Tier { data_dir, source } => {
                let source = io::Error::other(source);
                Self::DataDir(DataDirError::Io { action: "start in", path: data_dir, source })
            }
            Current::Rejoin { data_dir } => {
                let source = io::Error::other("restart to join as a standby");
                Self::DataDir(DataDirError::Io { action: "serve from", path: data_dir, source })
            }
        }
    }
}
