//! Connections to leaders, shared by all requests.
//!
//! Unary calls and streams use separate connections: a busy stream must not delay small responses,
//! and neither may exhaust the other's flow-control window.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::timeout};
use tonic::transport::{Channel, Endpoint};
use tracing::debug;

use super::{
    call_stream::CallStream,
    streamed::{Acks, ClassicCalls, ForwardedRounds, Sends},
};
use crate::transport::Transport;

/// Which of the two connections to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    Unary,
    Streams,
}

/// A node that does not accept within this time is treated as down for now. It allows four round
/// trips to another region.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1400);

/// After a failed connect, callers fail fast for this long. During an election hundreds of requests
/// look for the leader at once.
const RECONNECT_BACKOFF: Duration = Duration::from_millis(40);

/// Connections that make no progress are dropped: a vanished host sends no reset.
const STALL_TIMEOUT: Duration = Duration::from_secs(4);
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// A ping may wait behind large requests.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// HTTP/2 receive windows in bytes: per stream, and per connection.
const STREAM_WINDOW: u32 = 8 * 1024 * 1024;
const CONNECTION_WINDOW: u32 = 64 * 1024 * 1024;

/// Maximum HTTP/2 frame size. The sending node makes a system call for each frame.
const FRAME_BYTES: u32 = 64 * 1024;

/// With this many calls on a connection, another one is opened. A server makes calls wait from
/// twice as many on.
const CALLS_PER_CONNECTION: usize = 8192;

/// Maximum pooled connections, far above any cluster's size. At the limit, all idle ones are
/// dropped.
const ADDRESSES_MAX: usize = 1024;

/// The connection could not be made, so nothing was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotConnected;

/// A pool with one connection per address and lane, or more for many calls.
#[derive(Debug)]
pub struct Channels {
    transport: Transport,
    slots: Mutex<HashMap<(String, Lane), Slots>>,
}

type Slots = Vec<Arc<Slot>>;

#[derive(Debug)]
pub struct Connection {
    pub(crate) channel: Channel,
    pub(super) sends: CallStream<Sends>,
    pub(super) acks: CallStream<Acks>,
    pub(super) classic: CallStream<ClassicCalls>,
    pub(super) rounds: CallStream<ForwardedRounds>,
}

#[derive(Debug, Default)]
struct Slot {
    connection: OnceCell<Arc<Connection>>,
    refused_at: Mutex<Option<Instant>>,
}

impl Channels {
    pub(crate) fn new(transport: Transport) -> Self {
        Self { transport, slots: Mutex::default() }
    }

    pub(crate) fn transport(&self) -> &Transport {
        &self.transport
    }

    /// The channel to this `host:port`, connecting if needed. Concurrent callers share one attempt.
    pub async fn get(&self, address: &str, lane: Lane) -> Result<Channel, NotConnected> {
        Ok(self.connection(address, lane).await?.channel.clone())
    }

    /// Like [`Self::get`], with the connection's streams. A call holds it until it ends.
    pub(crate) async fn connection(
        &self,
        address: &str,
        lane: Lane,
    ) -> Result<Arc<Connection>, NotConnected> {
        let slot = self.slot(address, lane);
        if let Some(connection) = slot.connection.get() {
            return Ok(Arc::clone(connection));
        }
        if slot.is_refused(Instant::now()) {
            return Err(NotConnected);
        }
        let connect = || async {
            let channel = slot.connect(&self.transport, address).await?;
            Ok(Arc::new(Connection {
                channel,
                sends: CallStream::default(),
                acks: CallStream::default(),
                classic: CallStream::default(),
                rounds: CallStream::default(),
            }))
        };
        Box::pin(slot.connection.get_or_try_init(connect)).await.cloned()
    }

    /// Drops a failed connection, so that the next caller reconnects.
    pub(crate) fn drop_connection(&self, address: &str, lane: Lane) {
        let key = (address.to_owned(), lane);
        self.slots.lock().remove(&key);
    }

    fn slot(&self, address: &str, lane: Lane) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if slots.len() >= ADDRESSES_MAX {
            slots.retain(|_, slots| slots.iter().any(|slot| slot.calls() > 0));
        }
        let slots = slots.entry((address.to_owned(), lane)).or_default();
        slots.iter().find(|slot| slot.calls() < CALLS_PER_CONNECTION).cloned().unwrap_or_else(
            || {
                let slot = Arc::default();
                slots.push(Arc::clone(&slot));
                slot
            },
        )
    }
}

impl Slot {
    /// The calls that wait for the connection, or hold it.
    fn calls(self: &Arc<Self>) -> usize {
        Arc::strong_count(self) + self.connection.get().map_or(1, Arc::strong_count) - 2
    }

    async fn connect(&self, transport: &Transport, address: &str) -> Result<Channel, NotConnected> {
        // Callers that waited for a failed attempt do not each start another.
        if self.is_refused(Instant::now()) {
            return Err(NotConnected);
        }
        let connected = match endpoint(address) {
            Ok(endpoint) => {
                match timeout(CONNECT_TIMEOUT, transport.connect(&endpoint, STALL_TIMEOUT)).await {
                    Ok(connected) => connected,
                    Err(_) => {
                        debug!(%address, "connect timed out");
                        return self.refused();
                    }
                }
            }
            Err(error) => Err(error),
        };
        match connected {
            Ok(channel) => Ok(channel),
            Err(error) => {
                debug!(%address, error = ?error, "connect");
                self.refused()
            }
        }
    }

    fn refused(&self) -> Result<Channel, NotConnected> {
        *self.refused_at.lock() = Some(Instant::now());
        Err(NotConnected)
    }

    fn is_refused(&self, now: Instant) -> bool {
        let refused_at = *self.refused_at.lock();
        refused_at.is_some_and(|at| now < at + RECONNECT_BACKOFF)
    }
}

fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME_BYTES)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true))
}
