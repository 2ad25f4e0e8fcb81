//! HAProxy's PROXY protocol (proxy-protocol.txt), by which a connection begins with the addresses of its client.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use ppp::{HeaderResult, v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The length of the part of a version 2 header that ends with the length of the rest.
const V2_FIXED_BYTES: usize = 16;
/// The maximum length of a version 1 header.
const V1_BYTES_MAX: usize = 107;

/// The version 2 header for a connection to a backend.
pub(super) fn header(source: SocketAddr, destination: SocketAddr) -> io::Result<Vec<u8>> {
    // Both addresses must be of one family.
    let convert = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) if source.is_ipv6() || destination.is_ipv6() => {
            (ip.to_ipv6_mapped(), address.port()).into()
        }
        IpAddr::V4(_) | IpAddr::V6(_) => address,
    };
    let command = v2::Version::Two | v2::Command::Proxy;
    let addresses = (convert(source), convert(destination));
    v2::Builder::with_addresses(command, v2::Protocol::Stream, addresses).build()
}

/// Reads a header of either version, and no byte more. Returns the client's address. `None`: the load balancer has
/// opened the connection for itself, as for a health check.
pub(super) async fn read_source(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<Option<SocketAddr>> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid PROXY protocol header");
    let mut header = vec![0; v2::PROTOCOL_PREFIX.len()];
    stream.read_exact(&mut header).await?;
    if header == v2::PROTOCOL_PREFIX {
        header.extend(stream.read_u16().await?.to_be_bytes());
        let length = stream.read_u16().await?;
        header.extend(length.to_be_bytes());
        header.resize(V2_FIXED_BYTES + usize::from(length), 0);
        stream.read_exact(&mut header[V2_FIXED_BYTES..]).await?;
    }
    while header.starts_with(b"PROXY ") && !header.ends_with(b"\n") && header.len() < V1_BYTES_MAX {
        header.push(stream.read_u8().await?);
    }
    Ok(match HeaderResult::parse(&header) {
        HeaderResult::V1(header) => match header.map_err(|_| invalid())?.addresses {
            v1::Addresses::Tcp4(ends) => Some((ends.source_address, ends.source_port).into()),
            v1::Addresses::Tcp6(ends) => Some((ends.source_address, ends.source_port).into()),
            v1::Addresses::Unknown => None,
        },
        HeaderResult::V2(header) => {
            let header = header.map_err(|_| invalid())?;
            let source = match header.addresses {
                v2::Addresses::IPv4(ends) => Some((ends.source_address, ends.source_port).into()),
                v2::Addresses::IPv6(ends) => Some((ends.source_address, ends.source_port).into()),
                v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
            };
            if header.command == v2::Command::Proxy { source } else { None }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_header_of_either_version_is_read_without_what_follows() {
        let [source, destination] =
            ["192.0.2.1:4711", "192.0.2.2:80"].map(|text| text.parse().unwrap());
        for (header, expected) in [
            (header(source, destination).unwrap(), Some(source)),
            (b"PROXY TCP4 192.0.2.1 192.0.2.2 4711 80\r\n".to_vec(), Some(source)),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0".to_vec(), None),
        ] {
            let bytes = [&header[..], b"GET"].concat();
            let mut rest = &bytes[..];
            assert_eq!(read_source(&mut rest).await.unwrap(), expected);
            assert_eq!(rest, b"GET");
        }
    }

    #[tokio::test]
    async fn anything_else_is_refused() {
        for bytes in ["GET / HTTP/1.1\r\n\r\n", "PROXY TCP4 a b 1 2\r\n", &"PROXY ".repeat(99)] {
            assert!(read_source(&mut bytes.as_bytes()).await.is_err(), "{bytes}");
        }
    }
}
