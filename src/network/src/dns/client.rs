//! A DNS client: reads the host's resolvers, and checks whether they and this node's server answer.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use fizz_cluster::topology::zone::DOMAIN;
use hickory_resolver::proto::{
    op::{Message, Query},
    rr::{Name, RecordType},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};

use super::{message::DATAGRAM_BYTES_MIN, ports::PORT, resolv_conf::parse_nameservers};

/// How long a resolver may take, and how often a query is sent, as datagrams may be lost.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const TRIES: usize = 2;

/// The resolvers in resolv.conf(5).
pub fn read_resolvers(resolv_conf: &Path) -> io::Result<Vec<IpAddr>> {
    match fs::read(resolv_conf) {
        Ok(content) => Ok(parse_nameservers(&content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(vec![]),
        Err(error) => Err(error),
    }
}

/// Whether a resolver answers. The query is for the name servers of the root, to which every resolver has an answer.
pub async fn is_responsive(resolver: IpAddr) -> bool {
    for _ in 0..TRIES {
        if timeout(ANSWER_TIMEOUT, query_root_servers(resolver))
            .await
            .is_ok_and(|answer| answer.is_ok())
        {
            return true;
        }
    }
    false
}

async fn query_root_servers(resolver: IpAddr) -> io::Result<Vec<u8>> {
    send_query(resolver, Query::query(Name::root(), RecordType::NS)).await
}

/// Checks whether a node's server answers at an address. The error is the protocol over which it does not. The query is for
/// the SOA record of the cluster's domain, which another server at this address would not have.
pub async fn check_server(server: IpAddr) -> Result<(), &'static str> {
    let soa_query = || Query::query(Name::from_ascii(DOMAIN).unwrap_or_default(), RecordType::SOA);
    let has_answer = |answer: io::Result<Vec<u8>>| {
        answer.is_ok_and(|answer| {
            Message::from_vec(&answer).is_ok_and(|message| !message.answers.is_empty())
        })
    };
    for _ in 0..TRIES {
        if timeout(ANSWER_TIMEOUT, send_query(server, soa_query())).await.is_ok_and(has_answer) {
            let tcp_answer =
                timeout(ANSWER_TIMEOUT, send_query_over_tcp(server, soa_query())).await;
            return if tcp_answer.is_ok_and(has_answer) { Ok(()) } else { Err("TCP") };
        }
    }
    Err("UDP")
}

/// Sends a query over UDP, and waits for the response.
pub(super) async fn send_query(resolver: IpAddr, query: Query) -> io::Result<Vec<u8>> {
    let unspecified: IpAddr = match resolver {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((unspecified, 0)).await?;
    socket.connect(SocketAddr::new(resolver, PORT)).await?;
    let message = encode_query(query)?;
    socket.send(&message).await?;
    let mut response = [0; DATAGRAM_BYTES_MIN];
    loop {
        let length = socket.recv(&mut response).await?;
        // A response starts with the id of its query (RFC 1035, 4.1.1).
        if response[..length].starts_with(&message[..2]) {
            return Ok(response[..length].to_vec());
        }
    }
}

/// Sends a query over TCP, and waits for the response.
async fn send_query_over_tcp(resolver: IpAddr, query: Query) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect((resolver, PORT)).await?;
    let message = encode_query(query)?;
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &message].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

fn encode_query(query: Query) -> io::Result<Vec<u8>> {
    let mut message = Message::query();
    message.metadata.recursion_desired = true;
    message.add_query(query);
    message.to_vec().map_err(io::Error::other)
}
