//! Values with a unit or a grammar: sizes, address lists, the list of voters.

use std::{collections::BTreeMap, fmt, str::FromStr};

use proto::{
    address::check_address,
    address::split_list,
    units::{format_size, parse_size},
};
use serde::{Deserialize, Serialize};

/// A number of bytes; written `512`, `64KiB`, `4MiB` or `1GiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Size(pub u64);

impl Size {
    /// A size of `count` MiB.
    pub const fn mib(count: u64) -> Self {
        Size(count << 20)
    }

    /// The size as a `usize`, saturating.
    pub fn bytes(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_size(self.0))
    }
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_size(text).map(Size)
    }
}

impl TryFrom<String> for Size {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Size> for String {
    fn from(size: Size) -> String {
        size.to_string()
    }
}

/// A list of `host:port`, separated by `,` or (as RocketMQ writes it) `;`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Addresses(pub Vec<String>);

impl FromStr for Addresses {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut found: Vec<String> = Vec::new();
        for address in split_list(text).filter(|part| !part.is_empty()) {
            check_address(address)?;
            if !found.iter().any(|known| known == address) {
                found.push(address.to_owned());
            }
        }
        Ok(Addresses(found))
    }
}

impl TryFrom<String> for Addresses {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Addresses> for String {
    fn from(list: Addresses) -> String {
        list.0.join(",")
    }
}

/// One `host:port` per listener, separated by `,` or `;`. The position identifies the listener, so
/// duplicates are kept and empty entries are refused.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PerListener(pub Vec<String>);

impl PerListener {
    /// The address of the listener that other nodes use; empty if there is none.
    pub fn first(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }
}

impl FromStr for PerListener {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(PerListener::default());
        }
        let addresses = split_list(text);
        addresses
            .map(|at| check_address(at).map(|()| at.to_owned()))
            .collect::<Result<_, _>>()
            .map(PerListener)
    }
}

impl TryFrom<String> for PerListener {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<PerListener> for String {
    fn from(list: PerListener) -> String {
        list.0.join(",")
    }
}

/// The initial voters: `1=host:port,2=host:port,3=host:port`. Ids are positive and unique, and so
/// are the addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Peers(pub BTreeMap<u64, String>);

impl Peers {
    /// A single-node group.
    pub fn one(node_id: u64, address: &str) -> Self {
        Peers(BTreeMap::from([(node_id, address.to_owned())]))
    }
}

/// The node id for a DLedger id, which is letters and a number from 0: `n0` is node 1.
pub(super) fn dledger_id(text: &str) -> Option<u64> {
    let number = text.trim_start_matches(|c: char| c.is_ascii_alphabetic());
    number.parse::<u64>().ok().filter(|_| number != text)?.checked_add(1)
}

impl FromStr for Peers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut peers = BTreeMap::new();
        for part in split_list(text).filter(|part| !part.is_empty()) {
            let dledger = || part.split_once('-').filter(|(id, _)| dledger_id(id).is_some());
            let Some((id, address)) = part.split_once('=').or_else(dledger) else {
                return Err(format!("peer {part:?} is not ID=HOST:PORT or n0-HOST:PORT"));
            };
            let id: u64 = match dledger_id(id).map_or_else(|| id.trim().parse(), Ok) {
                Ok(0) | Err(_) => return Err(format!("peer id {id:?} is not a positive number")),
                Ok(id) => id,
            };
            let address = address.trim();
            check_address(address)?;
            if let Some((other, _)) = peers.iter().find(|(_, known)| *known == address) {
                return Err(format!("peers {other} and {id} share the address {address}"));
            }
            if peers.insert(id, address.to_owned()).is_some() {
                return Err(format!("peer id {id} is listed twice"));
            }
        }
        Ok(Peers(peers))
    }
}

impl TryFrom<String> for Peers {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Peers> for String {
    fn from(peers: Peers) -> String {
        let parts: Vec<String> = peers.0.iter().map(|(id, at)| format!("{id}={at}")).collect();
        parts.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_and_written_with_their_units() {
        assert_eq!("4MiB".parse(), Ok(Size(4 << 20)));
        assert_eq!("512".parse(), Ok(Size(512)));
        assert_eq!(Size(1 << 30).to_string(), "1GiB");
        assert_eq!(Size(1536).to_string(), "1536");
        assert!("4 apples".parse::<Size>().is_err());
        assert!("99999999999GiB".parse::<Size>().is_err());
    }

    #[test]
    fn a_peer_list_says_what_is_wrong_with_it() {
        let error = |text: &str| text.parse::<Peers>().expect_err("a bad list");
        assert!(error("127.0.0.1:1").contains("ID=HOST:PORT"));
        assert!(error("0=127.0.0.1:1").contains("positive"));
        assert!(error("1=127.0.0.1").contains("HOST:PORT"));
        assert!(error("1=a:1,1=b:1").contains("twice"));
        assert!(error("1=a:1,2=a:1").contains("share"));
        assert_eq!("2=b:2, 1=a:1".parse::<Peers>().map(String::from), Ok("1=a:1,2=b:2".into()));
    }

    #[test]
    fn each_listener_keeps_its_place() {
        let list: PerListener = "a:1; b:2,a:1".parse().expect("three addresses");
        assert_eq!((list.first(), list.0.len()), ("a:1", 3));
        assert_eq!(String::from(list), "a:1,b:2,a:1");
        assert_eq!("".parse(), Ok(PerListener::default()));
        assert!("a:1,,b:2".parse::<PerListener>().is_err(), "a place without an address");
    }

    #[test]
    fn name_servers_may_be_separated_as_rocketmq_does() {
        let list: Addresses = "a:1;b:2,a:1".parse().expect("two addresses");
        assert_eq!(list.0, ["a:1", "b:2"]);
    }
}
