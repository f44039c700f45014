//! Calls that say who makes them.

use std::path::Path;

use anyhow::{Context, Result};
use proto::{
    clock,
    operator::{OperatorSecret, PROOF},
};
use tonic::Request;

use super::CALL_TIMEOUT;
use crate::connect::Connector;

/// Signs each call with the user's credentials and the operators' secret, as far as they are given.
#[derive(Debug, Clone)]
pub(super) struct Operator {
    secret: Option<OperatorSecret>,
    pub(super) connector: Connector,
}

impl Operator {
    /// # Errors
    /// The file holds no secret.
    pub(super) fn new(secret_file: Option<&Path>, connector: Connector) -> Result<Self> {
        let read = |path: &Path| {
            if let Some(warning) = proto::operator::byte_order_mark_warning(path) {
                crate::terminal::warn(&warning);
            }
            OperatorSecret::read(path).with_context(|| format!("read {}", path.display()))
        };
        Ok(Self { secret: secret_file.map(read).transpose()?, connector })
    }

    /// A call that is to be answered soon.
    pub(super) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.lasting_request(message);
        request.set_timeout(CALL_TIMEOUT);
        request
    }

    /// A call that takes as long as it takes.
    pub(super) fn lasting_request<T>(&self, message: T) -> Request<T> {
        let mut request = self.connector.request(message);
        if let Some(secret) = &self.secret {
            let proof = secret.proof(clock::wall_now());
            request.metadata_mut().insert(PROOF, proof.parse().expect("digits are ASCII"));
        }
        request
    }
}
