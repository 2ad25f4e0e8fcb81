//! Asks an NFS or CIFS server whether it serves, without mounting anything.
//!
//! NFS: the procedure NULL (RFC 5531), and rpcbind's GETPORT (RFC 1833). CIFS: SMB2 NEGOTIATE (MS-SMB2, 2.2.3). None of
//! them needs a login. An accepted connection alone is not enough, as the kernel of a hanging server still accepts it.

use std::{
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    time::Duration,
};

use fizz_model::spec::{FileProtocol, FileServer};
use futures_util::future::select_ok;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Semaphore,
    time::timeout,
};

/// The time limit of a name's lookup, and that of the server's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The most addresses of one name that are asked.
const ADDRESSES_MAX: usize = 8;

/// Limits the lookups of the whole process, so that a resolver that hangs cannot block all threads.
static LOOKUP_PERMITS: Semaphore = Semaphore::const_new(2);

const NFS_PORT: u16 = 2049;
const RPCBIND_PORT: u16 = 111;
const SMB_PORT: u16 = 445;
const NETBIOS_PORT: u16 = 139;

/// The numbers of RPC programs.
const NFS_PROGRAM: u32 = 100_003;
const RPCBIND_PROGRAM: u32 = 100_000;

/// The bit of a record mark that ends an RPC message.
const LAST_FRAGMENT: u32 = 1 << 31;

/// The id of every call. Each has a connection of its own.
const CALL_ID: u32 = u32::from_be_bytes(*b"fizz");

/// Why a file server cannot be used now.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// The host's name has no address.
    #[error("its name does not resolve")]
    Unresolved,
    /// The server did not answer in time.
    #[error("no response within {} s", ANSWER_TIMEOUT.as_secs())]
    TimedOut,
    /// The connection failed, or was closed before the answer.
    #[error("{}", .0.kind())]
    Connection(#[from] io::Error),
    /// The answer is not one of the protocol.
    #[error("another service is using its port")]
    WrongProtocol,
}

/// Asks a server at all its addresses. One answer is enough.
pub async fn probe(server: &FileServer) -> Result<(), ProbeError> {
    let addresses = timeout(ANSWER_TIMEOUT, resolve(&server.host)).await;
    let addresses = addresses.ok().flatten().filter(|addresses| !addresses.is_empty());
    let addresses = addresses.ok_or(ProbeError::Unresolved)?;
    let probes = addresses.into_iter().map(|address| Box::pin(probe_address(server, address)));
    timeout(ANSWER_TIMEOUT, select_ok(probes)).await.map_err(|_| ProbeError::TimedOut)?.map(drop)
}

async fn resolve(host: &str) -> Option<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Some(vec![SocketAddr::new(address, 0)]);
    }
    let host = host.to_owned();
    let permit = LOOKUP_PERMITS.acquire().await.ok()?;
    let lookup = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        Some((host, 0).to_socket_addrs().ok()?.take(ADDRESSES_MAX).collect())
    });
    lookup.await.ok()?
}

/// Asks at the ports that the kernel would use.
async fn probe_address(server: &FileServer, host: SocketAddr) -> Result<(), ProbeError> {
    let at = |port| {
        let mut address = host;
        address.set_port(port);
        address
    };
    let connect = async |port| Ok(TcpStream::connect(at(port)).await.map(drop)?);
    match (server.protocol, server.port) {
        (FileProtocol::Nfs, Some(port)) => call_nfs(at(port), 3).await,
        (FileProtocol::Nfs4, port) => call_nfs(at(port.unwrap_or(NFS_PORT)), 4).await,
        (FileProtocol::Nfs, None) => {
            let registered = async { call_nfs(at(nfs_port(at(RPCBIND_PORT)).await?), 3).await };
            either(call_nfs(at(NFS_PORT), 3), registered).await
        }
        (FileProtocol::Smb1, Some(port)) | (FileProtocol::Smb, Some(port @ NETBIOS_PORT)) => {
            connect(port).await
        }
        (FileProtocol::Smb1, None) => either(connect(SMB_PORT), connect(NETBIOS_PORT)).await,
        (FileProtocol::Smb, Some(port)) => negotiate_smb(at(port)).await,
        (FileProtocol::Smb, None) => match TcpStream::connect(at(SMB_PORT)).await {
            Ok(stream) => negotiate_smb_on(stream).await,
            Err(error) => connect(NETBIOS_PORT).await.map_err(|_: ProbeError| error.into()),
        },
    }
}

/// Runs two probes at once. If both fail, the error is that of the first.
async fn either(
    first: impl Future<Output = Result<(), ProbeError>>,
    second: impl Future<Output = Result<(), ProbeError>>,
) -> Result<(), ProbeError> {
    tokio::pin!(first, second);
    tokio::select! {
        result = &mut first => match result {
            Ok(()) => Ok(()),
            Err(error) => second.await.map_err(|_| error),
        },
        result = &mut second => match result {
            Ok(()) => Ok(()),
            Err(_) => first.await,
        },
    }
}

/// Calls NULL. A server that refuses the version or the caller is there, too: mounting reports the details.
async fn call_nfs(address: SocketAddr, version: u32) -> Result<(), ProbeError> {
    const PROGRAM_UNAVAILABLE: u32 = 1;
    match call(address, [NFS_PROGRAM, version, 0], &[]).await?[..] {
        // Accepted, and an empty verifier.
        [0, _, 0, PROGRAM_UNAVAILABLE] => Err(ProbeError::WrongProtocol),
        _ => Ok(()),
    }
}

/// The TCP port that rpcbind has for version 3 of NFS.
async fn nfs_port(rpcbind: SocketAddr) -> Result<u16, ProbeError> {
    const GETPORT: u32 = 3;
    const TCP: u32 = 6;
    match call(rpcbind, [RPCBIND_PROGRAM, 2, GETPORT], &[NFS_PROGRAM, 3, TCP, 0]).await?[..] {
        // Accepted, an empty verifier, and success.
        [0, _, 0, 0, port] if port != 0 => {
            u16::try_from(port).map_err(|_| ProbeError::WrongProtocol)
        }
        _ => Err(ProbeError::WrongProtocol),
    }
}

/// Calls a procedure without credentials. Returns the first words of the reply, from its status on.
async fn call(
    address: SocketAddr,
    [program, version, procedure]: [u32; 3],
    arguments: &[u32],
) -> Result<Vec<u32>, ProbeError> {
    const REPLY: u32 = 1;
    const REPLY_WORDS_MAX: u32 = 8;
    let words = [&[CALL_ID, 0, 2, program, version, procedure, 0, 0, 0, 0], arguments].concat();
    let mark = LAST_FRAGMENT | u32::try_from(words.len() * 4).unwrap_or_default();
    let message: Vec<u8> = [mark].into_iter().chain(words).flat_map(u32::to_be_bytes).collect();
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&message).await?;
    let reply_bytes = stream.read_u32().await? & !LAST_FRAGMENT;
    if stream.read_u32().await? != CALL_ID || stream.read_u32().await? != REPLY {
        return Err(ProbeError::WrongProtocol);
    }
    let mut reply = Vec::new();
    for _ in 2..(reply_bytes / 4).min(REPLY_WORDS_MAX) {
        reply.push(stream.read_u32().await?);
    }
    Ok(reply)
}

async fn negotiate_smb(address: SocketAddr) -> Result<(), ProbeError> {
    negotiate_smb_on(TcpStream::connect(address).await?).await
}

/// Offers the dialects 2.0.2 to 3.0.2. A server that needs another one answers with an error, so it is there, too.
async fn negotiate_smb_on(mut stream: TcpStream) -> Result<(), ProbeError> {
    const DIALECTS: [u8; 8] = [0x02, 0x02, 0x10, 0x02, 0x00, 0x03, 0x02, 0x03];
    const MESSAGE_BYTES: u8 = 64 + 36 + 8;
    // The header has the protocol's id and its own size. The command NEGOTIATE is 0.
    let mut header = [0; 64];
    header[..5].copy_from_slice(b"\xfeSMB\x40");
    // The request has its size, the number of dialects, "signing is enabled", and the client's id.
    let mut request = [0; 36];
    request[..5].copy_from_slice(&[36, 0, 4, 0, 1]);
    request[12..16].copy_from_slice(&CALL_ID.to_be_bytes());
    let message = [&[0, 0, 0, MESSAGE_BYTES][..], &header, &request, &DIALECTS].concat();
    stream.write_all(&message).await?;
    let mut reply = [0; 8];
    stream.read_exact(&mut reply).await?;
    if reply.ends_with(b"SMB") { Ok(()) } else { Err(ProbeError::WrongProtocol) }
}
