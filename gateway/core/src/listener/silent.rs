//! Ports that neither accept nor refuse a connection, while a shared address moves away.
//!
//! A client repeats an ignored attempt after a second, and then reaches the address's next holder.
//! A refusal would fail its request. Linux ignores the attempts while a port's queue of connections
//! is full, and filling it needs no privilege, unlike a packet filter.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use futures::future::try_join_all;
use socket2::{SockRef, Socket};
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};

/// A connection to this machine that takes longer is being ignored.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(20);
/// The first connections may still be accepted.
const MAX_CONNECTIONS: usize = 256;

/// Keeps ports open after their listeners are gone, until it is dropped.
#[derive(Debug)]
pub struct SilentPorts {
    sockets: Vec<Socket>,
    /// The connections that fill their queues.
    queued: Vec<TcpStream>,
}

impl SilentPorts {
    /// Changes nothing yet.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub fn of(listeners: &[TcpListener]) -> io::Result<Self> {
        let sockets = listeners.iter().map(|listener| SockRef::from(listener).try_clone());
        Ok(Self { sockets: sockets.collect::<Result<_, _>>()?, queued: Vec::new() })
    }

    /// Call it when the listeners stop accepting. Open connections are not affected.
    ///
    /// # Errors
    /// This process cannot connect to one of the ports.
    pub async fn ignore_connections(&mut self) -> io::Result<()> {
        let queued = try_join_all(self.sockets.iter().map(fill_queue)).await?;
        self.queued.extend(queued.into_iter().flatten());
        Ok(())
    }
}

async fn fill_queue(socket: &Socket) -> io::Result<Option<TcpStream>> {
    // The shortest queue holds one connection.
    socket.listen(0)?;
    let bound = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
    let hosts: Vec<IpAddr> = if bound.ip().is_unspecified() {
        vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
    } else {
        vec![bound.ip()]
    };
    let addresses = Vec::from_iter(hosts.into_iter().map(|ip| SocketAddr::new(ip, bound.port())));
    let mut last = None;
    for _ in 0..MAX_CONNECTIONS {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(&addresses[..])).await {
            Ok(connection) => last = Some(connection?),
            Err(_ignored) => return Ok(last),
        }
    }
    Err(io::Error::other("the port still accepts connections"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_is_ignored_and_then_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut ports = SilentPorts::of(&[listener]).unwrap();
        ports.ignore_connections().await.unwrap();
        assert!(timeout(10 * CONNECT_TIMEOUT, TcpStream::connect(address)).await.is_err());
        drop(ports);
        let refused = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
