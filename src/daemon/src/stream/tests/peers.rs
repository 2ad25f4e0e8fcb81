//! Two nodes, Alice and Bob, and a proxy between them that can change their bytes.

use std::{io, time::Duration};

use ed25519_dalek::SigningKey;
use fizz_cluster::gossip::{ClusterSecret, Epoch, Keyring, Role, Token, TokenFields};
use fizz_model::{ClusterId, Random, TokenId};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
};

use super::super::{
    handshake::{
        FIRST_MESSAGE_BYTES, SECOND_MESSAGE_BYTES, THIRD_MESSAGE_BYTES, start_handshake,
        write_handshake_message,
    },
    proof::Side,
    *,
};
use crate::host::host_info;

pub(super) type Accepted = Result<(SecureStream, Peer, Preamble), AcceptError>;

pub(super) type Dialled = Result<(SecureStream, Peer), DialError>;

/// The handshake timeout of the tests. It is long enough for an unoptimised build on a busy machine.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The listener of the responder.
pub(super) struct Server {
    pub(super) listener: TcpListener,
    pub(super) address: String,
}

impl Server {
    pub(super) async fn start() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        // Small, so that a writer soon has to wait.
        socket.set_recv_buffer_size(16 << 10).unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(8).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        Self { listener, address }
    }

    pub(super) async fn tcp(&self) -> TcpStream {
        self.listener.accept().await.unwrap().0
    }

    pub(super) async fn accept(&self) -> Accepted {
        self.accept_within(TEST_TIMEOUT).await
    }

    pub(super) async fn accept_within(&self, time_limit: Duration) -> Accepted {
        let lookup = |preamble: &Preamble| {
            preamble.credential.psk(cluster_secret().cluster_hash(), &keyring())
        };
        accept_within(time_limit, self.tcp().await, &bob(), lookup, |_, _| true)
            .await
            .map(Option::unwrap)
    }

    pub(super) async fn connect(&self) -> Dialled {
        self.connect_with(member_preamble(), member_key(), None).await
    }

    pub(super) async fn connect_with(
        &self,
        preamble: Preamble,
        psk: Key,
        expected: Option<NodeId>,
    ) -> Dialled {
        connect_within(TEST_TIMEOUT, &self.address, preamble, &psk, &alice(), expected).await
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    ToBob,
    ToAlice,
}

/// Forwards the bytes between two nodes. It can change them, or close the connection early.
#[derive(Default)]
pub(super) struct Proxy {
    /// Flips bits of one byte: the direction, the byte's position, and a mask of the bits.
    pub(super) flipped_bits: Option<(Direction, usize, u8)>,
    /// Closes the connection to Bob after this many bytes.
    pub(super) cut: Option<usize>,
    /// The bytes that were sent in each [`Direction`].
    pub(super) log: [std::sync::Mutex<Vec<u8>>; 2],
}

impl Proxy {
    pub(super) async fn start(&self) -> RunningProxy<'_> {
        RunningProxy(self, Server::start().await)
    }

    pub(super) fn bytes(&self, direction: Direction) -> Vec<u8> {
        self.log[direction as usize].lock().unwrap().clone()
    }

    pub(super) fn byte_count(&self, direction: Direction) -> usize {
        self.bytes(direction).len()
    }

    async fn forward_direction(
        &self,
        direction: Direction,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) {
        let mut chunk = [0; 1_000];
        while let Ok(length @ 1..) = from.read(&mut chunk).await {
            let offset = self.byte_count(direction);
            self.log[direction as usize].lock().unwrap().extend(&chunk[..length]);
            if let Some((_, position, bits)) =
                self.flipped_bits.filter(|flipped_bits| flipped_bits.0 == direction)
                && (offset..offset + length).contains(&position)
            {
                chunk[position - offset] ^= bits;
            }
            let end = match self.cut {
                Some(cut) if direction == Direction::ToBob => cut,
                Some(_) | None => usize::MAX,
            };
            let sent_length = length.min(end.saturating_sub(offset));
            if to.write_all(&chunk[..sent_length]).await.is_err() || sent_length < length {
                break;
            }
        }
        // The other end may have closed the connection already.
        drop(to.shutdown().await);
    }
}

/// A proxy, and the listener to which Alice connects.
pub(super) struct RunningProxy<'a>(&'a Proxy, Server);

impl RunningProxy<'_> {
    pub(super) async fn connect(&self) -> Dialled {
        self.1.connect().await
    }

    pub(super) async fn forward(&self, address: &str) {
        let (from_alice, to_alice) = self.1.tcp().await.into_split();
        let (from_bob, to_bob) = TcpStream::connect(address).await.unwrap().into_split();
        tokio::join!(
            self.0.forward_direction(Direction::ToBob, from_alice, to_bob),
            self.0.forward_direction(Direction::ToAlice, from_bob, to_alice),
        );
    }
}

/// Alice opens a stream to Bob through a proxy, and both send the same bytes. Returns what each has received.
pub(super) async fn exchange_through(
    proxy: &Proxy,
    sent: &[u8],
) -> (Result<Vec<u8>, String>, Result<Vec<u8>, String>) {
    let server = Server::start().await;
    let running_proxy = proxy.start().await;
    let exchange = async |mut stream: SecureStream| {
        let exchange = async {
            stream.write_all(sent).await?;
            stream.shutdown().await?;
            read_all(&mut stream).await
        };
        exchange.await.map_err(|error: io::Error| error.to_string())
    };
    let alice = async {
        exchange(running_proxy.connect().await.map_err(|error| error.to_string())?.0).await
    };
    let bob = async { exchange(server.accept().await.map_err(|error| error.to_string())?.0).await };
    let (alice, bob, ()) = tokio::join!(alice, bob, running_proxy.forward(&server.address));
    (alice, bob)
}

pub(super) async fn connected_pair() -> (SecureStream, SecureStream) {
    let server = Server::start().await;
    let (alice, bob) = tokio::join!(server.connect(), server.accept());
    (alice.unwrap().0, bob.unwrap().0)
}

/// Performs the initiator's handshake step by step, with any proof.
pub(super) async fn connect_manually(
    address: &str,
    proof: impl FnOnce(&[u8]) -> Vec<u8>,
) -> (TcpStream, snow::TransportState) {
    let mut tcp = TcpStream::connect(address).await.unwrap();
    let prologue = member_preamble().encode();
    let mut noise = start_handshake(Side::Initiator, &prologue, &member_key()).unwrap();
    let first: [u8; FIRST_MESSAGE_BYTES] = write_handshake_message(&mut noise).unwrap();
    tcp.write_all(&[&prologue[..], &first].concat()).await.unwrap();
    let mut second = [0; 1 + SECOND_MESSAGE_BYTES];
    tcp.read_exact(&mut second).await.unwrap();
    noise.read_message(&second[1..], &mut []).unwrap();
    let mut last = write_handshake_message::<THIRD_MESSAGE_BYTES>(&mut noise).unwrap().to_vec();
    let proof = proof(noise.get_handshake_hash());
    let mut noise = noise.into_transport_mode().unwrap();
    secure::seal(&mut noise, &proof, &mut last).unwrap();
    tcp.write_all(&last).await.unwrap();
    (tcp, noise)
}

/// Sends bytes without a handshake, closes the sending direction, and returns the answer.
pub(super) async fn send_raw(address: &str, bytes: &[u8]) -> Vec<u8> {
    let mut tcp = TcpStream::connect(address).await.unwrap();
    tcp.write_all(bytes).await.unwrap();
    // The server may have closed the connection already.
    drop(tcp.shutdown().await);
    read_to_close(tcp).await
}

pub(super) async fn read_to_close(mut tcp: TcpStream) -> Vec<u8> {
    let mut answer = vec![];
    if let Err(error) = tcp.read_to_end(&mut answer).await {
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
    answer
}

pub(super) async fn read_all(stream: &mut SecureStream) -> io::Result<Vec<u8>> {
    let mut bytes = vec![];
    stream.read_to_end(&mut bytes).await?;
    Ok(bytes)
}

pub(super) async fn send_in_chunks(
    mut stream: impl AsyncWrite + Unpin,
    mut bytes: &[u8],
    seed: u64,
) {
    let mut random = Random::new(seed);
    while !bytes.is_empty() {
        let chunk_max = [10, 1_000, 100_000][random.below(3)];
        let length = (1 + random.below(chunk_max)).min(bytes.len());
        let written = stream.write(&bytes[..length]).await.unwrap();
        bytes = &bytes[written..];
        if random.below(4) == 0 {
            stream.flush().await.unwrap();
        }
    }
    stream.shutdown().await.unwrap();
}

pub(super) async fn receive_in_chunks(
    mut stream: impl AsyncRead + Unpin,
    seed: u64,
) -> io::Result<Vec<u8>> {
    let mut random = Random::new(seed);
    let mut bytes = vec![];
    loop {
        let chunk_max = [10, 1_000, 100_000][random.below(3)];
        let mut chunk = vec![0; 1 + random.below(chunk_max)];
        match stream.read(&mut chunk).await? {
            0 => return Ok(bytes),
            length => bytes.extend(&chunk[..length]),
        }
    }
}

pub(super) fn random_bytes(seed: u64, length: usize) -> Vec<u8> {
    let mut random = Random::new(seed);
    (0..length).map(|_| random.next_u64() as u8).collect()
}

pub(super) fn dial_problem(dialled: Dialled) -> DialProblem {
    dialled.unwrap_err().why
}

pub(super) fn advertised_version() -> String {
    host_info::advertised_version()
}

pub(super) fn alice() -> Identity {
    Identity::new(SigningKey::from_bytes(&[1; 32]))
}

pub(super) fn bob() -> Identity {
    Identity::new(SigningKey::from_bytes(&[2; 32]))
}

pub(super) fn cluster_secret() -> ClusterSecret {
    ClusterSecret { cluster: ClusterId(5), epoch: Epoch(7), root: Key::new([3; 32]) }
}

pub(super) fn keyring() -> Keyring {
    cluster_secret().keyring()
}

pub(super) fn token() -> Token {
    let cluster = cluster_secret().cluster_hash();
    let id = TokenId(8);
    let epoch = Epoch(7);
    let expires = 1_800_000_000;
    let uses = 1;
    let role = Role::Member;
    Token::mint(&keyring(), TokenFields { cluster, id, epoch, expires, uses, role }).unwrap()
}

pub(super) fn member_preamble() -> Preamble {
    let cluster = cluster_secret().cluster_hash();
    let epoch = cluster_secret().epoch;
    Preamble { purpose: Purpose::Sync, credential: Credential::Member { cluster, epoch } }
}

pub(super) fn member_key() -> Key {
    keyring().stream_key(Epoch(7)).unwrap()
}
