//! The endpoints given to clients: one address, with the correct scheme. Most clients fail on more
//! than one, so only a Java client that was given a list gets it back.

use std::net::{IpAddr, SocketAddr};

use proto::{
    address::{join_address, split_address, strip_brackets},
    v2::{Address, AddressScheme, Endpoints, Language},
};

use crate::Caller;

/// Maximum addresses of a list, which a route repeats for each queue. A longer one counts as the
/// address that the client is connected to.
const LIST_ADDRESSES: usize = 16;

/// The `:authority` that a client sent: the address as it dialled it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DialledAuthority(pub(crate) String);

/// One address as `Endpoints`; `None` when it is not `host:port`.
pub(crate) fn parse_address(address: &str) -> Option<Endpoints> {
    let (host, port) = split_address(address).filter(|(_, port)| *port != 0)?;
    let host = strip_brackets(host);
    if host.is_empty() {
        return None;
    }
    Some(one(host, i32::from(port)))
}

fn one(host: &str, port: i32) -> Endpoints {
    let scheme = match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(_)) => AddressScheme::IPv4,
        Ok(IpAddr::V6(_)) => AddressScheme::IPv6,
        Err(_) => AddressScheme::DomainName,
    };
    Endpoints { scheme: scheme.into(), addresses: vec![Address { host: host.to_owned(), port }] }
}

/// The endpoints by which a client reaches this node. A Java client keeps its whole list, so that it
/// can go on at the next address when this node stops.
pub(crate) fn of_caller(
    caller: &Caller,
    claimed: Option<&Endpoints>,
    authority: Option<&DialledAuthority>,
) -> Endpoints {
    let is_ip_address =
        |address: &Address| address.host.parse::<IpAddr>().is_ok() && is_usable(address);
    let is_list = |endpoints: &&Endpoints| {
        (2..=LIST_ADDRESSES).contains(&endpoints.addresses.len())
            && endpoints.addresses.iter().all(is_ip_address)
    };
    match claimed.filter(is_list) {
        Some(list) if caller.language == Language::Java => list.clone(),
        Some(_) | None => dialled(claimed, authority, caller.local),
    }
}

fn is_usable(address: &Address) -> bool {
    !address.host.is_empty() && (1..=65535).contains(&address.port)
}

/// The address at which the client reached this node: from its request, else its `:authority`, else
/// the socket. If the request names several, prefers the one that it is connected to.
fn dialled(
    claimed: Option<&Endpoints>,
    authority: Option<&DialledAuthority>,
    local: SocketAddr,
) -> Endpoints {
    let claimed = claimed.and_then(|endpoints| {
        let addresses = &endpoints.addresses;
        let usable = |a: &&Address| is_usable(a);
        let here = |a: &&Address| {
            i32::from(local.port()) == a.port && a.host.parse::<IpAddr>() == Ok(local.ip())
        };
        let connected = addresses.iter().filter(usable).find(here);
        connected.or_else(|| addresses.iter().find(usable)).map(|a| one(&a.host, a.port))
    });
    claimed
        .or_else(|| authority.and_then(|authority| parse_address(&authority.0)))
        .unwrap_or_else(|| one(&local.ip().to_canonical().to_string(), i32::from(local.port())))
}

/// `host:port` of the first address.
pub(crate) fn format_address(endpoints: &Endpoints) -> String {
    endpoints.addresses.first().map_or_else(String::new, |a| join_address(&a.host, a.port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local() -> SocketAddr {
        "127.0.0.1:8081".parse().expect("an address")
    }

    fn many(addresses: &[(&str, i32)]) -> Endpoints {
        Endpoints {
            scheme: AddressScheme::IPv4.into(),
            addresses: addresses
                .iter()
                .map(|(host, port)| Address { host: (*host).to_owned(), port: *port })
                .collect(),
        }
    }

    #[test]
    fn the_scheme_follows_the_host() {
        let scheme = |text: &str| parse_address(text).map(|endpoints| endpoints.scheme());
        assert_eq!(scheme("10.0.0.1:80"), Some(AddressScheme::IPv4));
        assert_eq!(scheme("[::1]:80"), Some(AddressScheme::IPv6));
        assert_eq!(scheme("mq.example:80"), Some(AddressScheme::DomainName));
        for text in ["", "host", "host:", ":80", "host:0", "host:99999"] {
            assert_eq!(scheme(text), None, "{text}");
        }
        assert_eq!(format_address(&parse_address("[::1]:80").expect("valid")), "[::1]:80");
    }

    #[test]
    fn the_clients_word_counts_first() {
        let claimed = many(&[("mq.example", 9876)]);
        let authority = DialledAuthority("other.example:1".into());
        let response = dialled(Some(&claimed), Some(&authority), local());
        assert_eq!(format_address(&response), "mq.example:9876");
        assert_eq!(response.scheme(), AddressScheme::DomainName);
    }

    #[test]
    fn of_several_addresses_the_connected_one_is_given() {
        let claimed = many(&[("127.0.0.2", 8081), ("127.0.0.1", 8081)]);
        let response = dialled(Some(&claimed), None, local());
        assert_eq!(
            (response.addresses.len(), format_address(&response).as_str()),
            (1, "127.0.0.1:8081")
        );
        let elsewhere = many(&[("10.0.0.7", 1), ("10.0.0.8", 1)]);
        assert_eq!(format_address(&dialled(Some(&elsewhere), None, local())), "10.0.0.7:1");
    }

    #[test]
    fn only_java_gets_its_list_back() {
        let list = many(&[("127.0.0.2", 8081), ("127.0.0.1", 8081)]);
        let given = |language| {
            let caller = Caller { language, ..Caller::this_node(std::time::Instant::now()) };
            of_caller(&caller, Some(&list), None)
        };
        assert_eq!(given(Language::Java), list);
        assert_eq!(given(Language::Python).addresses.len(), 1);
    }

    #[test]
    fn without_a_word_the_authority_counts_and_then_the_socket() {
        let empty = many(&[]);
        let authority = DialledAuthority("mq.example:9876".into());
        assert_eq!(
            format_address(&dialled(Some(&empty), Some(&authority), local())),
            "mq.example:9876"
        );
        let literal = DialledAuthority("IPAuthority".into());
        assert_eq!(format_address(&dialled(None, Some(&literal), local())), "127.0.0.1:8081");
    }
}
