//! HAProxy's PROXY protocol, versions 1 and 2: a balancer names the client before its first byte.

use std::{io, net::SocketAddr};

use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Enough bytes to distinguish a header from HTTP/2's `PRI`, from TLS and from the other version.
pub(super) const START_BYTES: usize = 3;

const V1_BYTES_MAX: usize = 107;
/// The fixed part of a v2 header, which ends with the length of the rest.
const V2_FIXED_BYTES: usize = 16;

/// Whether a connection that starts with these bytes starts with a header.
pub(super) fn is_header(start: &[u8]) -> bool {
    start == b"PRO" || start == b"\r\n\r"
}

/// Reads the rest of a header and nothing beyond it. `None` if the connection is the balancer's
/// own, as in a health check.
pub(super) async fn read_source(
    mut header: Vec<u8>,
    socket: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<SocketAddr>> {
    if header[0] == b'P' {
        while !header.ends_with(b"\n") && header.len() < V1_BYTES_MAX {
            header.push(socket.read_u8().await?);
        }
        return Ok(match v1::Header::try_from(&header[..]).map_err(io::Error::other)?.addresses {
            v1::Addresses::Tcp4(ip) => Some((ip.source_address, ip.source_port).into()),
            v1::Addresses::Tcp6(ip) => Some((ip.source_address, ip.source_port).into()),
            v1::Addresses::Unknown => None,
        });
    }
    header.resize(V2_FIXED_BYTES, 0);
    socket.read_exact(&mut header[START_BYTES..]).await?;
    let rest = u16::from_be_bytes([header[V2_FIXED_BYTES - 2], header[V2_FIXED_BYTES - 1]]);
    socket.take(rest.into()).read_to_end(&mut header).await?;
    let header = v2::Header::try_from(&header[..]).map_err(io::Error::other)?;
    Ok(match header.addresses {
        _ if header.command == v2::Command::Local => None,
        v2::Addresses::IPv4(ip) => Some((ip.source_address, ip.source_port).into()),
        v2::Addresses::IPv6(ip) => Some((ip.source_address, ip.source_port).into()),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn source(header: &[u8]) -> io::Result<Option<String>> {
        let bytes = [header, b"PRI"].concat();
        let (start, mut rest) = bytes.split_at(START_BYTES);
        assert!(is_header(start));
        let source = read_source(start.to_vec(), &mut rest).await?;
        assert_eq!(rest, b"PRI");
        Ok(source.map(|address| address.to_string()))
    }

    #[tokio::test]
    async fn both_versions_name_the_client_and_leave_its_bytes() {
        let v2 = |rest: &[u8]| [b"\r\n\r\n\0\r\nQUIT\n", rest].concat();
        let client = Some("192.0.2.1:258".to_owned());
        assert_eq!(source(b"PROXY TCP4 192.0.2.1 192.0.2.2 258 9876\r\n").await.unwrap(), client);
        let proxied = v2(b"\x21\x11\0\x0c\xc0\0\x02\x01\xc0\0\x02\x02\x01\x02\0\x50");
        assert_eq!(source(&proxied).await.unwrap(), client);
        assert_eq!(source(b"PROXY UNKNOWN\r\n").await.unwrap(), None);
        assert_eq!(source(&v2(b"\x20\0\0\0")).await.unwrap(), None);
        assert!(source(b"PROXY TCP4 nonsense\r\n").await.is_err());
        assert!(source(&b"PROXY ".repeat(100)).await.is_err());
    }
}
