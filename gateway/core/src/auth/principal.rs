//! The result of authentication, and the reasons for refusing a request.

use std::{sync::Arc, time::Duration};

use proto::users::Permission;

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    #[error("authentication failed: the request is not signed; set an access key and a secret key")]
    NoCredentials,
    #[error("authentication failed: the signature cannot be read")]
    Malformed,
    #[error("authentication failed: unknown access key or wrong secret key")]
    WrongCredentials,
    #[error("authentication failed: the user is disabled")]
    Disabled,
    #[error(
        "authentication failed: the client's clock is off by more than auth.max_clock_skew ({max:?}), or its zone is not in auth.client_utc_offsets"
    )]
    ClockSkew { max: Duration },
    /// Transient: ends once a leader is reached.
    #[error(
        "this node knows no users yet: it has reached no leader, or no broker has auth.initial_user_file"
    )]
    NoUsers,
    #[error("no permission: user {user} needs {permission}")]
    Forbidden { user: String, permission: Permission },
    #[error("only nodes with the cluster secret (auth.secret_file) may make this request")]
    NotANode,
    #[error("no permission is declared for this request")]
    Undeclared,
}

#[derive(Debug, Clone)]
pub(super) enum Principal {
    /// A node of the cluster, which has all permissions.
    Node,
    User {
        name: Arc<str>,
        key_id: u64,
    },
    Unknown {
        claimed: String,
        why: Denial,
    },
}
