//! Ports that stay free until their server listens, and while it is down.

use std::net::{IpAddr, TcpStream};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use parking_lot::Mutex;

/// Above the servers' defaults, and below the range of outgoing connections and of port 0.
const PORTS: Range<u16> = 21_000..32_700;
/// A server may also listen two below its port, for the VIP channel.
const STEP: u16 = 3;

/// Reserves a port, on all addresses and among all test processes, until this process exits.
pub(crate) fn reserve(host: IpAddr) -> u16 {
    static RESERVATIONS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    for _ in PORTS {
        let port = rand::random_range(PORTS) / STEP * STEP;
        let name = SocketAddr::from_abstract_name(format!("raftmq-test-port-{port}"));
        // The port is not probed by binding it: a child that is forked just then would hold it.
        if let Ok(reservation) = UnixDatagram::bind_addr(&name.expect("a short name"))
            && TcpStream::connect((host, port)).is_err()
        {
            RESERVATIONS.lock().push(reservation);
            return port;
        }
    }
    panic!("no port in {PORTS:?} can be reserved");
}
