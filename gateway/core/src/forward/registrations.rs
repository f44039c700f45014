//! A NameServer's call to a broker of the other region.

use std::time::Duration;

use futures::future::BoxFuture;
use proto::{
    limits::GRPC_BYTES,
    standby_rpc::{FetchRequest, FetchResponse, registrations_client::RegistrationsClient},
};
use tokio::time::timeout;
use tonic::Status;

use super::channels::{Channels, Lane};
use crate::transport::Transport;

/// A response may carry all topics of a broker group over a slow link.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Calls `raftmq.standby.v1.Registrations`, and keeps the connections.
#[derive(Debug)]
pub struct RegistrationFetcher(Channels);

impl RegistrationFetcher {
    pub fn new(transport: Transport) -> Self {
        Self(Channels::new(transport))
    }

    /// Asks the broker at `address`, and waits for a bounded time.
    pub fn fetch<'a>(
        &'a self,
        address: &'a str,
        request: FetchRequest,
    ) -> BoxFuture<'a, Result<FetchResponse, Status>> {
        Box::pin(async move {
            let channel = self.0.get(address, Lane::Unary).await;
            let channel = channel.map_err(|_| Status::unavailable("cannot connect"))?;
            let mut client =
                RegistrationsClient::new(channel).max_decoding_message_size(GRPC_BYTES);

            let response = timeout(FETCH_TIMEOUT, client.fetch(request)).await;
            let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out")));
            if response.is_err() {
                self.0.drop_connection(address, Lane::Unary);
            }
            Ok(response?.into_inner())
        })
    }
}
