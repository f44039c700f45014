//! A loopback address for each cluster, so that concurrent clusters cannot collide.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::ports;

/// Addresses that one cluster has.
const SIBLINGS: u8 = 16;

/// One address out of 127.0.0.0/8 that no other cluster of this machine's tests uses.
#[derive(Debug, Clone, Copy)]
pub struct Host(Ipv4Addr);

impl Host {
    /// The next address of this process.
    #[must_use]
    pub fn reserve() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        // Process ids have up to 22 bits, and a process has few clusters. If two clusters still get
        // the same address, they get different free ports.
        let number = std::process::id().wrapping_mul(61).wrapping_add(count);
        let part = |of: u32, values: u32| u8::try_from(of % values).expect("below 256");
        let last = 1 + SIBLINGS * part(number, 15);
        Self(Ipv4Addr::new(127, 1 + part(number / 3840, 250), part(number / 15, 256), last))
    }

    /// An address that is already exclusive, such as one in the test's own network.
    #[must_use]
    pub fn at(address: Ipv4Addr) -> Self {
        Self(address)
    }

    /// Another address of the same cluster.
    ///
    /// # Panics
    /// When there are not that many.
    #[must_use]
    pub fn sibling(self, number: usize) -> Self {
        let number = u8::try_from(number).ok().filter(|n| *n < SIBLINGS).expect("few siblings");
        let [a, b, c, d] = self.0.octets();
        Self(Ipv4Addr::new(a, b, c, d + number))
    }

    /// A free port on this address, which no other test gets on any address.
    ///
    /// # Panics
    /// When the ports are used up.
    #[must_use]
    pub fn free_port(self) -> SocketAddr {
        (self.0, ports::reserve(self.ip())).into()
    }

    /// The same free port on this address and its next siblings, `count` addresses in all.
    ///
    /// # Panics
    /// When the ports are used up.
    #[must_use]
    pub fn shared_port(self, count: usize) -> Vec<SocketAddr> {
        let port = self.free_port().port();
        (0..count).map(|n| (self.sibling(n).0, port).into()).collect()
    }

    /// The address without a port.
    #[must_use]
    pub fn ip(self) -> IpAddr {
        IpAddr::V4(self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_address_is_given_twice() {
        // Among this many random ports, some come twice.
        let host = Host::reserve();
        let mut seen = BTreeSet::new();
        for _ in 0..400 {
            assert!(seen.insert(host.free_port()));
        }
        for _ in 0..20 {
            for address in host.shared_port(3) {
                assert!(seen.insert(address), "{address}");
            }
        }
    }
}
