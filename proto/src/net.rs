//! TCP connections to `HOST:PORT` that tolerate slow or absent DNS.
//!
//! The process remembers the last addresses of each name. A lookup runs on a thread of its own, so
//! its result serves the next attempt if this one times out, and it never delays a shutdown.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::{net::TcpStream, sync::watch, task::JoinSet, time::timeout};

use crate::address::{split_address, strip_brackets};

/// The longest wait for a name without a known address.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);
/// A lookup that takes longer is not awaited if an address is known.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(50);
/// A new connection looks its name up again if the last result is older.
const MAX_AGE: Duration = Duration::from_millis(250);
/// The same for [`prefetch`].
pub const PREFETCH_INTERVAL: Duration = Duration::from_secs(30);
/// The wait for one address of a name before the next is tried too.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// A lookup that has taken longer counts as failed in [`unresolved`].
const OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// Beyond this, the name with the oldest lookup is forgotten.
const MAX_NAMES: usize = 4096;

static NAMES: Mutex<BTreeMap<String, watch::Sender<Name>>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Name {
    /// From the last successful lookup.
    addresses: Vec<SocketAddr>,
    error: Option<String>,
    /// The start of the lookup in progress.
    started: Option<Instant>,
    finished: Option<Instant>,
}

impl Name {
    fn finish(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.started = None;
        self.finished = Some(Instant::now());
        self.error =
            result.map(|found| self.addresses = found).err().map(|error| error.to_string());
    }

    /// The part of `limit` that the lookup in progress has left.
    fn time_left(&self, limit: Duration) -> Duration {
        self.started.map_or(Duration::ZERO, |at| limit.saturating_sub(at.elapsed()))
    }
}

/// Connects with `TCP_NODELAY`. The caller bounds the wait.
///
/// # Errors
/// The name has never resolved, or none of its addresses accepts.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    let socket = match resolve(address).await?.as_slice() {
        [only] => TcpStream::connect(only).await?,
        several => connect_any(several).await?,
    };
    socket.set_nodelay(true)?;
    Ok(socket)
}

async fn connect_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    let mut untried = addresses.iter();
    let mut error = io::Error::from(ErrorKind::AddrNotAvailable);
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(TcpStream::connect(*address));
        }
        match timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(attempt)) => match attempt? {
                Ok(socket) => return Ok(socket),
                Err(failed) => error = failed,
            },
            Ok(None) => return Err(error),
            Err(_elapsed) => {}
        }
    }
}

/// The current socket addresses, or the last known ones while DNS is slow or fails.
///
/// # Errors
/// The name has never resolved.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let invalid =
        || io::Error::new(ErrorKind::InvalidInput, format!("{address:?} is not HOST:PORT"));
    let (host, port) = split_address(address).ok_or_else(invalid)?;
    let host = strip_brackets(host);
    if let Ok(ip) = host.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let mut name = look_up(host, MAX_AGE);
    let limit = if name.borrow().addresses.is_empty() { LOOKUP_TIMEOUT } else { REFRESH_TIMEOUT };
    wait(&mut name, limit, |state| state.started.is_none()).await;
    let name = name.borrow();
    if name.addresses.is_empty() {
        let reason = name.error.as_deref().unwrap_or("timed out");
        return Err(io::Error::other(format!("cannot resolve {host}: {reason}")));
    }
    let mut addresses = name.addresses.clone();
    addresses.iter_mut().for_each(|address| address.set_port(port));
    Ok(addresses)
}

/// Waits for this process's first lookup of the name, so that it does not count against a timeout
/// that starts afterwards. [`connect`] reports a failure.
pub async fn first_lookup(address: &str) {
    if let Some(host) = host_name(address) {
        wait(&mut look_up(host, Duration::MAX), LOOKUP_TIMEOUT, |state| state.finished.is_some())
            .await;
    }
}

/// Looks the name up in the background, for a later connection.
pub fn prefetch(address: &str) {
    if let Some(host) = host_name(address) {
        look_up(host, PREFETCH_INTERVAL);
    }
}

/// Each name that has never resolved, with the reason.
pub fn unresolved() -> Vec<String> {
    let names = NAMES.lock();
    let describe = |(host, name): (&String, &watch::Sender<Name>)| {
        let name = name.borrow();
        let is_overdue = name.started.is_some_and(|at| at.elapsed() > OVERDUE_AFTER);
        let reason = name.error.as_deref().or(is_overdue.then_some("no response"))?;
        name.addresses.is_empty().then(|| format!("{host} ({reason})"))
    };
    names.iter().filter_map(describe).collect()
}

fn host_name(address: &str) -> Option<&str> {
    Some(strip_brackets(split_address(address)?.0)).filter(|host| host.parse::<IpAddr>().is_err())
}

async fn wait(name: &mut watch::Receiver<Name>, limit: Duration, until: fn(&Name) -> bool) {
    let left = name.borrow().time_left(limit);
    if !left.is_zero() {
        // The caller goes on with what is known by then.
        let _ = timeout(left, name.wait_for(until)).await;
    }
}

/// Starts a lookup, unless one is in progress or has finished within `max_age`.
fn look_up(host: &str, max_age: Duration) -> watch::Receiver<Name> {
    let name = entry(host);
    let is_due = name.send_if_modified(|state| {
        let is_due =
            state.started.is_none() && state.finished.is_none_or(|at| at.elapsed() >= max_age);
        if is_due {
            state.started = Some(Instant::now());
        }
        is_due
    });
    if is_due {
        let host = host.to_owned();
        let updated = name.clone();
        let spawned = std::thread::Builder::new().name("dns".to_owned()).spawn(move || {
            let found = (host, 0).to_socket_addrs().map(Iterator::collect);
            updated.send_modify(|state| state.finish(found));
        });
        if let Err(error) = spawned {
            name.send_modify(|state| state.finish(Err(error)));
        }
    }
    name.subscribe()
}

fn entry(host: &str) -> watch::Sender<Name> {
    let mut names = NAMES.lock();
    if let Some(name) = names.get(host) {
        return name.clone();
    }
    if names.len() >= MAX_NAMES {
        let finished =
            names.iter().filter_map(|(host, name)| Some((name.borrow().finished?, host)));
        if let Some(oldest) = finished.min().map(|(_, host)| host.clone()) {
            names.remove(&oldest);
        }
    }
    names.entry(host.to_owned()).or_default().clone()
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn a_refusing_address_is_skipped_and_reported_if_all_refuse() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let bound = TcpSocket::new_v4().unwrap();
        bound.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let open = listener.local_addr().unwrap();
        let closed = bound.local_addr().unwrap();
        assert_eq!(connect_any(&[closed, open]).await.unwrap().peer_addr().unwrap(), open);
        let error = connect_any(&[closed, closed]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
    }
}
