//! Connections to RocketMQ's servers.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use proto::remoting::{
    Frame,
    client::{Connection, Error, require_success},
    json,
};
use raftmq_client::Credentials;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

pub(crate) struct Client {
    pub(crate) name_servers: Vec<String>,
    credentials: Option<Credentials>,
    idle: Mutex<BTreeMap<String, Connection>>,
}

impl Client {
    pub(crate) fn new(name_servers: Vec<String>, credentials: Option<Credentials>) -> Self {
        Self { name_servers, credentials, idle: Mutex::default() }
    }

    pub(crate) async fn call(&self, address: &str, request: Frame) -> Result<Frame> {
        let code = request.code;
        require_success(self.call_unchecked(address, request).await?)
            .with_context(|| format!("request {code} to RocketMQ at {address}"))
    }

    /// Returns the response, whatever its code.
    pub(crate) async fn call_unchecked(&self, address: &str, mut request: Frame) -> Result<Frame> {
        let code = request.code;
        if let Some(credentials) = &self.credentials {
            request = credentials.sign_frame(request);
        }
        let idle = self.idle.lock().await.remove(address);
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(address)
                .await
                .with_context(|| format!("connect to RocketMQ at {address}"))?,
        };
        let response = connection.call_unchecked(request).await;
        if response.is_ok() {
            self.idle.lock().await.insert(address.to_owned(), connection);
        }
        response.with_context(|| format!("request {code} to RocketMQ at {address}"))
    }

    pub(crate) async fn query<T: DeserializeOwned>(
        &self,
        address: &str,
        request: Frame,
    ) -> Result<T> {
        let code = request.code;
        json::parse(&self.call(address, request).await?.body)
            .with_context(|| format!("invalid response to request {code} from {address}"))
    }
}

/// The response code, if a server refused the request.
pub(crate) fn refusal_code(error: &anyhow::Error) -> Option<i32> {
    match error.downcast_ref()? {
        Error::Refused { code, .. } => Some(*code),
        _ => None,
    }
}
