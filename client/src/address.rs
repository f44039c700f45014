//! `host:port` addresses, as text and on the wire.

use std::{fmt, net::IpAddr, str::FromStr, sync::Arc};

use proto::{
    address::{join_address, split_address, strip_brackets},
    v2,
};

use crate::ConfigError;

/// A server's `host:port`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Address(Arc<str>);

impl Address {
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// The host, without IPv6 brackets.
    pub(crate) fn host(&self) -> &str {
        strip_brackets(split_address(&self.0).map_or(&*self.0, |(host, _)| host))
    }

    fn port(&self) -> i32 {
        split_address(&self.0).map_or(0, |(_, port)| port.into())
    }

    /// The first valid address of `endpoints`.
    pub(crate) fn from_wire(endpoints: Option<&v2::Endpoints>) -> Option<Self> {
        endpoints?
            .addresses
            .iter()
            .find_map(|address| join_address(&address.host, address.port).parse().ok())
    }

    pub(crate) fn to_wire(&self) -> v2::Endpoints {
        let scheme = match self.host().parse::<IpAddr>() {
            Ok(IpAddr::V4(_)) => v2::AddressScheme::IPv4,
            Ok(IpAddr::V6(_)) => v2::AddressScheme::IPv6,
            Err(_) => v2::AddressScheme::DomainName,
        };
        let address = v2::Address { host: self.host().to_owned(), port: self.port() };
        v2::Endpoints { scheme: scheme.into(), addresses: vec![address] }
    }
}

impl FromStr for Address {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        let invalid = || ConfigError::Address { text: text.to_owned() };
        let text = text.trim();
        let text = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
        let (host, port) = split_address(text).ok_or_else(invalid)?;
        let is_illegal =
            |c: char| c.is_whitespace() || matches!(c, '/' | '@' | ';' | ',' | '?' | '#');
        let host_is_invalid = match strip_brackets(host) {
            ip if ip != host => ip.parse::<IpAddr>().is_err(),
            _ => host.contains(':') || host.contains(is_illegal),
        };
        if host_is_invalid || port == 0 { Err(invalid()) } else { Ok(Self(text.into())) }
    }
}

/// Parses a list of addresses separated by `;`, as in RocketMQ, or by `,`.
pub(crate) fn list(text: &str) -> Result<Vec<Address>, ConfigError> {
    let mut found = Vec::new();
    for one in proto::address::split_list(text).filter(|one| !one.is_empty()) {
        let address = one.parse()?;
        if !found.contains(&address) {
            found.push(address);
        }
    }
    if found.is_empty() { Err(ConfigError::NoAccessPoint) } else { Ok(found) }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_split_at_either_mark_and_hold_each_address_once() {
        let found = list("10.0.0.1:9876; mq.example:9876,10.0.0.1:9876").unwrap();
        let found: Vec<_> = found.iter().map(Address::as_str).collect();
        assert_eq!(found, ["10.0.0.1:9876", "mq.example:9876"]);
        assert_eq!(list(" ; "), Err(ConfigError::NoAccessPoint));
    }

    #[test]
    fn what_is_not_host_and_port_is_refused() {
        for invalid in
            ["", "host", "host:", ":1", "host:0", "host:70000", "a b:1", "::1:9876", "[x]:1"]
        {
            assert!(invalid.parse::<Address>().is_err(), "{invalid}");
        }
        assert!("http://mq.example:8080".parse::<Address>().is_ok());
    }

    #[test]
    fn an_address_survives_the_wire() {
        for text in ["10.0.0.1:9876", "[::1]:8081", "mq.example:80"] {
            let address: Address = text.parse().unwrap();
            assert_eq!(Address::from_wire(Some(&address.to_wire())), Some(address));
        }
        assert_eq!(Address::from_wire(None), None);
        assert_eq!(Address::from_wire(Some(&v2::Endpoints::default())), None);
    }
}
