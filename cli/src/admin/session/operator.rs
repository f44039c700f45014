//! Authenticates admin calls.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use proto::{
    clock,
    operator::{OperatorSecret, TOKEN_HEADER},
};
use tonic::Request;

use crate::connect::Connector;

/// Timeout of an ordinary call.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Signs each call with the user's credentials and the operators' secret, if they are given.
#[derive(Debug, Clone)]
pub(crate) struct Operator {
    secret: Option<OperatorSecret>,
    pub(crate) connector: Connector,
}

impl Operator {
    /// # Errors
    /// The file holds no secret.
    pub(crate) fn new(secret_file: Option<&Path>, connector: Connector) -> Result<Self> {
        let read = |path: &Path| {
            if let Some(warning) = proto::operator::byte_order_mark_warning(path) {
                crate::terminal::warn(&warning);
            }
            OperatorSecret::read(path).with_context(|| format!("read {}", path.display()))
        };
        Ok(Self { secret: secret_file.map(read).transpose()?, connector })
    }

    /// A request with the ordinary timeout.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.request_without_timeout(message);
        request.set_timeout(CALL_TIMEOUT);
        request
    }

    /// A request without a timeout.
    pub(crate) fn request_without_timeout<T>(&self, message: T) -> Request<T> {
        let mut request = self.connector.request(message);
        if let Some(secret) = &self.secret {
            let token = secret.token(clock::wall_now());
            request.metadata_mut().insert(TOKEN_HEADER, token.parse().expect("digits are ASCII"));
        }
        request
    }
}
