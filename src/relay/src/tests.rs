//! Two relays on the loopback interface, with real TLS, and peers that break the rules.

use std::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::Arc,
    time::Duration,
};

use fizz_federation::*;
use fizz_model::{
    LinkId, ServiceKey, WallTime,
    federation::{Roster, ServiceHealth},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use crate::{
    LinkError, accept_invitation, host, import, link, pipe::LocalStream, process, relay::Relay,
    tls::Tls,
};

const LINK: LinkId = LinkId(7);
const IMPORT_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 100, 0, 9);
const PATIENCE: Duration = Duration::from_secs(60);

// The keys of two nodes, of their relays, and of the two sides of the invitation.
const HOST: u8 = 1;
const GUEST: u8 = 2;
const RELAY: u8 = 10;
const INVITER: u8 = 20;
const INVITED: u8 = 21;

fn key(number: u8) -> PrivateKey {
    PrivateKey([number; 32])
}

fn service(name: &str) -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: name.parse().unwrap() }
}

fn roster(node: u8) -> Roster {
    Roster { nodes: [key(node).id()].into(), ..Roster::default() }
}

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn eventually<T>(mut check: impl FnMut() -> Option<T>) -> T {
    let poll = async {
        loop {
            match check() {
                Some(value) => return value,
                None => sleep(Duration::from_millis(10)).await,
            }
        }
    };
    timeout(PATIENCE, poll).await.unwrap()
}

/// A gateway that exports `shop/echo` on `port`, and imports the same from its neighbour.
struct Cluster {
    relay: Arc<Relay>,
    node: u8,
    port: u16,
}

impl Cluster {
    fn start(node: u8, role: Role, port: u16) -> Self {
        let replicas =
            Replicas { health: ServiceHealth::Healthy, weights: [(Ipv4Addr::LOCALHOST, 1)].into() };
        let link = LinkConfig {
            name: "other".parse().unwrap(),
            endorsement: key(node).endorse(LINK, &key(RELAY + node).public()),
            trusted: roster(HOST + GUEST - node).nodes,
            role,
            exports: [(service("echo"), Export { ports: [port].into(), replicas })].into(),
        };
        let address = Some(IMPORT_ADDRESS);
        let from = vec!["other".parse().unwrap()];
        let import = Import { address, service: service("echo"), from, local: Replicas::default() };
        let links = [(LINK, link)].into();
        let imports = [(service("db"), import)].into();
        let relay = Relay::new(1_000).unwrap();
        let config = GatewayConfig { is_retiring: false, roster: roster(node), links, imports };
        relay.configure(&key(RELAY + node), config).unwrap();
        process::start(&relay);
        Self { relay, node, port }
    }

    fn change(&self, change: impl FnOnce(&mut LinkConfig)) {
        let mut config = GatewayConfig::clone(&self.relay.settings().config);
        change(config.links.get_mut(&LINK).unwrap());
        self.relay.configure(&key(RELAY + self.node), config).unwrap();
    }

    /// A client of the import, as if the firewall had redirected it.
    async fn connect(&self) -> TcpStream {
        let (listener, address) = listen().await;
        let client = TcpStream::connect(address).await.unwrap();
        let accepted = LocalStream::new(listener.accept().await.unwrap().0);
        let relay = Arc::clone(&self.relay);
        let destination = SocketAddrV4::new(IMPORT_ADDRESS, self.port);
        self.relay.spawn(async move { import::serve(&relay, accepted, destination).await });
        client
    }
}

/// A host with an echo server, and the address of its gateway.
async fn start_host() -> (Cluster, SocketAddr) {
    let (echo, echo_address) = listen().await;
    let (listener, address) = listen().await;
    let invitation = Ok(key(INVITER).endorse(LINK, &key(RELAY + HOST).public()));
    let role = Role::Host { guest: key(INVITED).id(), invitation, advertises: false };
    let host = Cluster::start(HOST, role, echo_address.port());
    host.relay.spawn(host::accept_neighbours(Arc::clone(&host.relay), Arc::new(listener)));
    let tasks = host.relay.tasks.clone();
    host.relay.spawn(async move {
        while let Ok((mut socket, _)) = echo.accept().await {
            tasks.spawn(async move {
                let (mut reader, mut writer) = socket.split();
                tokio::io::copy(&mut reader, &mut writer).await
            });
        }
    });
    (host, address)
}

async fn start_both() -> [Cluster; 2] {
    let (host, address) = start_host().await;
    let guest = Cluster::start(GUEST, Role::Guest([address].into()), host.port);
    eventually(|| {
        [&host, &guest].iter().all(|it| !it.relay.report().gateway.imports.is_empty()).then_some(())
    })
    .await;
    [host, guest]
}

async fn dial_as(
    node: u8,
    address: SocketAddr,
    purpose: Purpose,
) -> Result<link::Dialled, LinkError> {
    let hello =
        Hello { link: LINK, endorsement: key(node).endorse(LINK, &key(99).public()), purpose };
    link::dial(&Tls::new(&key(99)).unwrap(), address, &hello, |_| true).await
}

#[tokio::test]
async fn both_sides_reach_what_the_other_exports_and_can_close_one_direction() {
    for cluster in &start_both().await {
        let transfers = (0..20).map(|index| async move {
            let sent = vec![index; 100_000];
            let mut received = vec![];
            let mut client = cluster.connect().await;
            let (mut reader, mut writer) = client.split();
            let write = async { writer.write_all(&sent).await.and(writer.shutdown().await) };
            tokio::try_join!(write, reader.read_to_end(&mut received)).unwrap();
            assert!(sent == received);
        });
        timeout(PATIENCE, futures_util::future::join_all(transfers)).await.unwrap();
    }
}

#[tokio::test]
async fn removing_an_export_or_the_trust_resets_open_connections() {
    let changes: [fn(&mut LinkConfig); 2] =
        [|link| link.exports.clear(), |link| link.trusted.clear()];
    for change in changes {
        let [host, guest] = start_both().await;
        let mut client = guest.connect().await;
        client.write_u8(1).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 1);
        host.change(change);
        let error = timeout(PATIENCE, client.read(&mut [0])).await.unwrap().unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn a_connection_waits_for_the_replica_of_a_service_that_is_being_updated() {
    let [host, guest] = start_both().await;
    let mut healthy = None;
    host.change(|link| {
        let updating = Replicas { health: ServiceHealth::Updating, weights: [].into() };
        healthy = Some(link.exports.clone());
        link.exports.values_mut().for_each(|export| export.replicas = updating.clone());
    });
    let mut client = guest.connect().await;
    client.write_u8(1).await.unwrap();
    let health = || guest.relay.report().gateway.imports[&service("db")].source.health;
    eventually(|| (health() == ServiceHealth::Updating).then_some(())).await;
    host.change(|link| link.exports = healthy.unwrap());
    assert_eq!(timeout(PATIENCE, client.read_u8()).await.unwrap().unwrap(), 1);
}

#[tokio::test]
async fn a_neighbour_that_asks_for_other_ports_or_services_is_refused() {
    let (host, address) = start_host().await;
    let (_private, private) = listen().await;
    let ports = (1..1_000).chain([private.port()]).map(|port| ("echo", port));
    let requests = ports.chain([("db", host.port), ("private", host.port), ("echo", host.port)]);
    let mut session = dial_as(GUEST, address, Purpose::Session).await.unwrap();
    for (index, (name, port)) in requests.enumerate() {
        // A session ends if it is silent for long.
        if index % 25 == 0 {
            link::send(&mut session.stream, &Message::Pong(0)).await.unwrap();
        }
        let purpose = Purpose::Spare(session.session.unwrap(), Side::Guest);
        let mut stream = dial_as(GUEST, address, purpose).await.unwrap().stream;
        link::send(&mut stream, &Open { service: service(name), port }).await.unwrap();
        let is_exported = (name, port) == ("echo", host.port);
        let expected =
            if is_exported { Opened::Connected } else { Opened::Refused(Refusal::NotExported) };
        assert_eq!(link::receive::<Opened>(&mut stream).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn only_the_neighbours_nodes_are_let_in_and_only_with_their_own_keys() {
    let (_host, address) = start_host().await;
    let is_unknown = |result| matches!(result, Err(LinkError::Refused(Refusal::Unknown)));
    for (node, purpose) in
        [(3, Purpose::Session), (INVITED, Purpose::Session), (GUEST, Purpose::Pair)]
    {
        assert!(is_unknown(dial_as(node, address, purpose).await));
    }
    let overheard = key(GUEST).endorse(LINK, &key(RELAY + GUEST).public());
    let hello = Hello { link: LINK, endorsement: overheard, purpose: Purpose::Session };
    assert!(is_unknown(link::dial(&Tls::new(&key(99)).unwrap(), address, &hello, |_| true).await));
}

#[tokio::test]
async fn an_invitation_pins_the_host_and_admits_one_cluster() {
    let (host, address) = start_host().await;
    host.change(|link| link.trusted.clear());
    let guest_key = key(INVITED);
    let expires = WallTime(0);
    let invitation =
        Invitation { link: LINK, guest_key, host: key(INVITER).id(), expires, addresses: vec![] };
    let accept = async |invitation: &Invitation, node| {
        let result = accept_invitation(invitation, &[address], &roster(node)).await;
        result.map_err(|errors| errors[0].1.to_string())
    };
    let of_another_host = Invitation { host: key(3).id(), ..invitation.clone() };
    assert_eq!(accept(&of_another_host, GUEST).await, Err(LinkError::Untrusted.to_string()));
    let daemon = async {
        let accepted = eventually(|| host.relay.report().activity[&LINK].acceptance.clone()).await;
        host.change(|link| link.trusted = accepted.nodes);
    };
    assert_eq!(tokio::join!(accept(&invitation, GUEST), daemon).0, Ok(roster(HOST)));
    assert_eq!(accept(&invitation, GUEST).await, Ok(roster(HOST)));
    assert_eq!(accept(&invitation, 3).await, Err(Refusal::Used.to_string()));
    // A session proves that the guest has got the answer.
    drop(host.relay.open_session(LINK, key(GUEST).id()));
    assert_eq!(accept(&invitation, GUEST).await, Err(Refusal::Used.to_string()));
}
