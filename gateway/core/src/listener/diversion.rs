//! Sends the clients of a NameServer that reaches no leader to their next address.
//!
//! The port stays open for brokers, tools and probes, so each kind of client needs its own push:
//!
//! - A classic client's connection ends with its route request. Java 5 connects again in the
//!   background and would then stay, so a connection that sends nothing is closed too.
//! - A gRPC client gets GOAWAY, and dials its first address again. It tries the next one only if
//!   the server's SETTINGS do not arrive. It waits for them, whereas our own programs begin with a
//!   request. So a connection that waits is closed.
//!
//! Probes also wait, so connections are closed only if a client was seen on their host.
//!
//! A gRPC client that no address admits backs off for up to two minutes, and would miss a failover.
//! So it is refused only during a part of each [`CYCLE`].

use std::{collections::HashSet, io, net::IpAddr, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::watch,
    time::timeout,
};

/// Cycles follow the wall clock, so that NameServers do not pass a client back and forth.
const CYCLE: Duration = Duration::from_secs(7);
const REFUSAL_TIME: Duration = Duration::from_secs(4);
/// How long a connection from a client's host may wait before it sends. No round trip is in it.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(300);
/// At this number of hosts, all are forgotten. Those of the remaining clients are noted again.
const HOSTS_MAX: usize = 65_536;

const FRAME_HEADER_BYTES: usize = 9;
const HEADERS_FRAME: u8 = 1;
/// A connection that sends this much before its first request is left to the HTTP/2 server.
const OPENING_BYTES_MAX: usize = 1024;

pub const REASON: &str = "this NameServer reaches no leader; use another one";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Off,
    ClassicClients,
    AllClients,
}

/// The clients that are sent away now. On a broker, none ever are.
#[derive(Debug, Default)]
pub struct Diversion {
    phase: watch::Sender<Phase>,
    client_hosts: Mutex<HashSet<IpAddr>>,
}

impl Diversion {
    /// Moves to the current phase. Returns whether the connected clients must be released.
    pub(crate) fn update(&self, is_on: bool) -> bool {
        let in_cycle = u128::from(proto::clock::wall_now().0) % CYCLE.as_millis();
        let next = if !is_on {
            *self.client_hosts() = HashSet::new();
            Phase::Off
        } else if in_cycle < REFUSAL_TIME.as_millis() {
            Phase::AllClients
        } else {
            Phase::ClassicClients
        };

        let has_changed =
            self.phase.send_if_modified(|phase| std::mem::replace(phase, next) != next);
        has_changed && next == Phase::AllClients
    }

    pub fn is_on(&self) -> bool {
        *self.phase.borrow() != Phase::Off
    }

    pub(crate) fn refuses_grpc(&self) -> bool {
        *self.phase.borrow() == Phase::AllClients
    }

    pub(crate) async fn until_grpc_is_refused(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.phase.subscribe().wait_for(|phase| *phase == Phase::AllClients).await;
    }

    /// Remembers the host of a client that is being sent away.
    pub fn note_client(&self, host: IpAddr) {
        if !self.is_on() {
            return;
        }

        let mut hosts = self.client_hosts();
        if hosts.len() >= HOSTS_MAX {
            hosts.clear();
        }
        hosts.insert(host);
    }

    /// Runs a read of a new connection, and fails if a client's host keeps it waiting.
    pub(super) async fn unless_silent<T>(
        &self,
        host: IpAddr,
        read: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        if self.has_client_at(host) { timeout(SILENCE_TIMEOUT, read).await? } else { read.await }
    }

    /// Fails for a gRPC client that must try its next address. `received` has the bytes that were
    /// read so far, and its HTTP/2 frames begin at `first_frame`.
    pub(super) async fn admit_grpc(
        &self,
        host: IpAddr,
        stream: &mut (impl AsyncRead + Unpin),
        received: &mut Vec<u8>,
        first_frame: usize,
    ) -> io::Result<()> {
        if !self.refuses_grpc() || !self.has_client_at(host) {
            return Ok(());
        }

        let reading = async {
            while received.len() < OPENING_BYTES_MAX && !has_request(&received[first_frame..]) {
                if stream.read_buf(&mut *received).await? == 0 {
                    return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
                }
            }
            Ok(())
        };
        timeout(SILENCE_TIMEOUT, reading).await?
    }

    fn has_client_at(&self, host: IpAddr) -> bool {
        self.client_hosts().contains(&host)
    }

    fn client_hosts(&self) -> MutexGuard<'_, HashSet<IpAddr>> {
        self.client_hosts.lock()
    }
}

/// Whether a request begins among these HTTP/2 frames. The last one may be incomplete.
fn has_request(mut frames: &[u8]) -> bool {
    while let [high, middle, low, kind, ..] = *frames {
        if kind == HEADERS_FRAME {
            return true;
        }

        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        frames = frames.get(FRAME_HEADER_BYTES + length..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_found_behind_other_frames() {
        let settings = [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 1, 0, 1, 0, 1];
        for length in 0..=settings.len() {
            assert!(!has_request(&settings[..length]));
        }
        assert!(has_request(&[&settings[..], &[0, 0, 80, HEADERS_FRAME]].concat()));
    }
}
