//! Ranges of IP addresses.

use std::{net::IpAddr, ops::RangeInclusive, str::FromStr};

use ipnet::IpNet;

use super::InvalidAcl;

/// One address, a CIDR block, or `FIRST-LAST`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressRange(RangeInclusive<IpAddr>);

impl AddressRange {
    /// An IPv4 address counts as such also when it arrives on an IPv6 socket.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }
}

impl FromStr for AddressRange {
    type Err = InvalidAcl;

    fn from_str(text: &str) -> Result<Self, InvalidAcl> {
        if let Ok(block) = text.trim().parse::<IpNet>() {
            return Ok(Self(block.network()..=block.broadcast()));
        }
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let address = |text: &str| text.trim().parse::<IpAddr>().map(|ip| ip.to_canonical());
        match (address(first), address(last)) {
            (Ok(first), Ok(last)) if first <= last && first.is_ipv4() == last.is_ipv4() => {
                Ok(Self(first..=last))
            }
            _ => Err(InvalidAcl(format!(
                "invalid address {text:?}: expected 10.0.0.1, 10.0.0.0/24 or 10.0.0.1-10.0.0.9"
            ))),
        }
    }
}
