//! A connection pool by address. Connections open on first use and reconnect automatically.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use proto::{limits, v2::messaging_service_client::MessagingServiceClient};
use tonic::transport::{Channel, Endpoint};

use crate::{ClientConfig, ConfigError, Error, Transport, address::Address};

/// Large enough that flow control does not stall a batch of large messages.
const WINDOW_BYTES: u32 = 8 << 20;
/// Maximum size of a response frame. Each frame costs the server a system call.
const FRAME_BYTES: u32 = 64 << 10;
/// Interval between HTTP/2 keep-alive pings.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of a ping. It detects a frozen machine, which resets no connections.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of pooled addresses, more than a cluster has. Beyond it, idle connections close.
const MAX_CHANNELS: usize = 1024;

/// A `MessagingService` client for one address.
pub(crate) type Messaging = MessagingServiceClient<Channel>;

#[derive(Debug)]
pub(crate) struct Pool {
    channels: Mutex<HashMap<Address, Channel>>,
    connect_timeout: Duration,
    transport: Transport,
}

impl Pool {
    pub(crate) fn new(config: &ClientConfig) -> Result<Self, Error> {
        let transport = Transport::new(&config.tls, config.client_certificate.as_ref())?;
        Ok(Self { channels: Mutex::default(), connect_timeout: config.connect_timeout, transport })
    }

    pub(crate) fn messaging(&self, address: &Address) -> Result<Messaging, Error> {
        Ok(MessagingServiceClient::new(self.channel(address)?)
            .max_decoding_message_size(limits::GRPC_BYTES)
            .max_encoding_message_size(limits::GRPC_BYTES))
    }

    /// While the address is unreachable, each call on the channel fails and reconnects.
    pub(crate) fn channel(&self, address: &Address) -> Result<Channel, Error> {
        let mut channels = self.channels.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        if channels.len() >= MAX_CHANNELS {
            channels.clear();
        }
        let channel = self.dial(address)?;
        channels.insert(address.clone(), channel.clone());
        Ok(channel)
    }

    fn dial(&self, address: &Address) -> Result<Channel, Error> {
        let invalid = |_| ConfigError::Address { text: address.as_str().to_owned() };
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(invalid)?
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        Ok(self.transport.connect_lazy(&endpoint, self.connect_timeout))
    }
}
