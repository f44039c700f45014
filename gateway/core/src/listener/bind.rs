//! Opens a port.

use std::{
    io,
    net::{Ipv4Addr, SocketAddrV6},
};

use rustix::io::Errno;
use tokio::net::TcpListener;
use tracing::info;

/// Listens at `HOST:PORT`. On a kernel without IPv6, `[::]` stands for `0.0.0.0`, so that one
/// setting fits every machine.
///
/// # Errors
/// The address cannot be resolved or bound.
pub async fn bind(address: &str) -> io::Result<TcpListener> {
    let wildcard =
        address.parse::<SocketAddrV6>().ok().filter(|address| address.ip().is_unspecified());
    match (TcpListener::bind(address).await, wildcard) {
        (Err(error), Some(wildcard))
            if Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
        {
            info!(address, "this machine has no IPv6; listening on IPv4 only");
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, wildcard.port())).await
        }
        (bound, _) => bound,
    }
}
