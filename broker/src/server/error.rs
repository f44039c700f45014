//! Why a broker does not start, or stops.

use std::{io, path::PathBuf, sync::Arc};

use gateway::{SecurityError, listener, transport::TransportError};
use proto::operator::SecretError;

use crate::{data_dir::DataDirError, kv};

/// The broker could not start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A port is taken, or an address is not ours.
    #[error("listen on {address} ({key})")]
    Listen {
        /// The setting.
        key: &'static str,
        /// Its value.
        address: String,
        /// Why not.
        source: io::Error,
    },
    /// The secret cannot be read.
    #[error("read raft_secret_file {path}")]
    Secret {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The operators' secret cannot be used.
    #[error("read admin.secret_file {path}")]
    OperatorSecret {
        /// The file.
        path: PathBuf,
        /// Why not.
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
        /// Why not.
        source: kv::Error,
    },
    /// The state is damaged and cannot be removed.
    #[error("remove the corrupt state in {path}")]
    RemoveState {
        /// Its directory.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The state was found damaged. The next start does without it.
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
    /// The gRPC server ended by itself.
    #[error("serve clients")]
    Serve(#[source] tonic::transport::Error),
}

impl From<SecurityError> for ServerError {
    fn from(error: SecurityError) -> Self {
        match error {
            SecurityError::Transport(TransportError::Tls(error)) => Self::Tls(error),
            error => Self::Security(error),
        }
    }
}

impl ServerError {
    /// Whether the node stops because it was removed from its group.
    pub fn is_removal(&self) -> bool {
        matches!(self, ServerError::Failed(error)
            if matches!(**error, raft::Error::Refused(raft::Refusal::Removed { .. })))
    }
}
