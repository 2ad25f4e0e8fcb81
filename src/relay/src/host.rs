//! Accepts the connections of neighbours. Anybody can connect, so all is limited until a peer is authenticated.

use std::{collections::BTreeMap, io, net::IpAddr, sync::Arc, time::Duration};

use fizz_federation::{Budget, Endorsement, Frame, Hello, Purpose, Refusal, Side, Welcome};
use fizz_model::{Millis, NodeId};
use fizz_subprocess::subscriber;
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};

use crate::{
    export,
    guest::SPARE_LIFETIME,
    link::{self, HANDSHAKE_TIMEOUT},
    pairing,
    permits::Permits,
    relay::Relay,
    session::Spare,
    tls::Stream,
};

/// The unfinished handshakes of one address, and of all addresses that have no session.
const HANDSHAKES_PER_ADDRESS_MAX: usize = 128;
const HANDSHAKES_MAX: usize = 1024;

/// An address may begin one handshake a millisecond, and a thousand at once.
const HANDSHAKE_COST: Millis = Millis(1);
const HANDSHAKE_BURST: Millis = Millis(1_000);

/// The pause after `accept` has failed, as it does while descriptors or memory are short.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Serves the neighbours that connect to a socket.
pub(crate) async fn accept_neighbours(relay: Arc<Relay>, listener: Arc<TcpListener>) {
    let by_address = Permits::default();
    let of_strangers = Permits::default();
    let sessions = Permits::default();
    let mut budgets: BTreeMap<IpAddr, Budget> = BTreeMap::new();
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let peer = subscriber(peer.ip().to_canonical());
        let now = relay.now();
        if budgets.len() > HANDSHAKES_MAX {
            budgets.retain(|_, budget| !budget.is_full(now));
        }
        let permits = by_address
            .acquire(peer, HANDSHAKES_PER_ADDRESS_MAX)
            .zip(of_strangers.acquire(sessions.has(&peer).then_some(peer), HANDSHAKES_MAX));
        if permits.is_some()
            && budgets.entry(peer).or_default().spend(HANDSHAKE_COST, HANDSHAKE_BURST, now)
        {
            let shared = Arc::clone(&relay);
            let sessions = sessions.clone();
            relay.spawn(async move {
                let authenticated =
                    timeout(HANDSHAKE_TIMEOUT, authenticate(&shared, socket)).await??;
                drop(permits);
                let is_session = authenticated.hello.purpose == Purpose::Session;
                let _session = is_session.then(|| sessions.acquire(peer, usize::MAX));
                serve(&shared, authenticated).await
            });
        }
    }
}

struct Authenticated {
    connection: Spare,
    hello: Hello,
    peer: NodeId,
    endorsement: Endorsement,
}

async fn authenticate(relay: &Relay, socket: TcpStream) -> io::Result<Authenticated> {
    let settings = relay.settings();
    let (mut stream, key) = settings.tls.accept(socket).await?;
    let hello: Hello = link::receive(&mut stream).await?;
    let admit = |signed| Ok((signed, relay.admit(hello.link, hello.purpose).ok_or(Refusal::Busy)?));
    match settings.config.authenticate(&hello, &key).and_then(admit) {
        Ok(((peer, endorsement), _permit)) => {
            Ok(Authenticated { connection: Spare { stream, _permit }, hello, peer, endorsement })
        }
        Err(refusal) => Err(refuse(&mut stream, refusal).await),
    }
}

async fn refuse(stream: &mut Stream, refusal: Refusal) -> io::Error {
    link::send(stream, &Err::<Welcome, _>(refusal))
        .await
        .err()
        .unwrap_or_else(|| io::Error::other(refusal))
}

async fn serve(relay: &Arc<Relay>, authenticated: Authenticated) -> io::Result<()> {
    let Authenticated { mut connection, hello, peer, endorsement } = authenticated;
    let welcome = |session| Ok::<_, Refusal>(Welcome { endorsement, session });
    match hello.purpose {
        Purpose::Pair => {
            link::send(&mut connection.stream, &welcome(None)).await?;
            pairing::serve(relay, hello.link, &mut connection.stream).await?;
        }
        Purpose::Session => {
            let (session, outbox) = relay.open_session(hello.link, peer);
            relay
                .run_session(
                    &session,
                    connection.stream,
                    welcome(Some(session.id)).encode(),
                    outbox,
                )
                .await;
        }
        Purpose::Spare(id, opener) => {
            let session = relay.state().sessions.get(&id).cloned();
            let Some(session) = session.filter(|it| (it.link, it.peer) == (hello.link, peer))
            else {
                return Err(refuse(&mut connection.stream, Refusal::SessionEnded).await);
            };
            link::send(&mut connection.stream, &welcome(None)).await?;
            let wait = async {
                match opener {
                    Side::Host => session.offer_spare(connection).await,
                    Side::Guest => export::await_request(relay, &session, connection).await,
                }
            };
            // The guest replaces its spares before this.
            timeout(2 * SPARE_LIFETIME, session.ended.run_until_cancelled(wait)).await?;
        }
    }
    Ok(())
}
