//! Connects a client of an import to the cluster that has the service.
//!
//! No byte of the client is sent before a replica has accepted the connection, so every failed attempt can be repeated.

use std::{net::SocketAddrV4, sync::Arc, time::Duration};

use fizz_federation::{GatewayConfig, Import, Open, Opened, Route};
use fizz_model::{LinkId, ServiceKey, federation::ImportSource};
use rand::seq::IndexedRandom;
use socket2::SockRef;
use tokio::{
    net::TcpListener,
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::{
    export::{self, HOLD_TIMEOUT, RETRY_PAUSE, RETRY_TIMEOUT, WAITING_INTERVAL},
    host::ACCEPT_BACKOFF,
    link,
    permits::Permits,
    pipe::LocalStream,
    relay::Relay,
    session::{Session, Spare},
};

/// How long further attempts are made.
const ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the clients that the firewall redirects to a socket.
pub(crate) async fn accept_clients(relay: Arc<Relay>, listener: Arc<TcpListener>) {
    let connections = Permits::default();
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let client = LocalStream::new(socket);
        let destination =
            SockRef::from(&client.0).original_dst_v4().ok().and_then(|it| it.as_socket_ipv4());
        if let Some(destination) = destination
            && let Some(permit) = connections.acquire(*destination.ip(), relay.connections_max())
        {
            let shared = Arc::clone(&relay);
            relay.spawn(async move {
                serve(&shared, client, destination).await;
                drop(permit);
            });
        }
    }
}

/// Relays a connection that was made to an address of an import, or resets it.
pub(crate) async fn serve(
    relay: &Relay,
    client: LocalStream,
    destination: SocketAddrV4,
) -> Option<()> {
    let config = Arc::clone(&relay.settings().config);
    let (key, import) =
        config.imports.iter().find(|(_, it)| it.address == Some(*destination.ip()))?;
    let key = key.clone();
    let open = Open { service: import.service.clone(), port: destination.port() };
    drop(config);
    let mut last_link = None;
    let Some(upstream) = connect(relay, &key, &open, &mut last_link).await else {
        relay.record(last_link?, |activity| activity.imported.failed += 1);
        return None;
    };
    let has_source = |config: &GatewayConfig, source: &ImportSource| {
        import_of(config, &key, &open).is_some_and(|import| import.from.contains(source))
    };
    match upstream {
        Upstream::Here(mut replica) => {
            let revoked = relay.until(|config| !has_source(config, &ImportSource::Here));
            if client.pipe(&mut replica.0, revoked).await {
                replica.close();
            }
        }
        Upstream::Neighbour(session, mut spare) => {
            let revoked = relay.until_revoked(session.link, session.peer, |config| {
                let link = config.trusted_link(session.link, session.peer);
                link.is_some_and(|link| {
                    has_source(config, &ImportSource::Neighbour(link.name.clone()))
                })
            });
            relay.record(session.link, |activity| activity.imported.connected += 1);
            client.pipe(&mut spare.stream, revoked).await;
            relay.record(session.link, |activity| activity.imported.closed += 1);
        }
    }
    Some(())
}

enum Upstream {
    Here(LocalStream),
    Neighbour(Arc<Session>, Box<Spare>),
}

fn import_of<'a>(config: &'a GatewayConfig, key: &ServiceKey, open: &Open) -> Option<&'a Import> {
    config.imports.get(key).filter(|import| import.service == open.service)
}

/// Follows the gateway's routes until a replica accepts the connection. `last_link` is that of the last attempt.
async fn connect(
    relay: &Relay,
    key: &ServiceKey,
    open: &Open,
    last_link: &mut Option<LinkId>,
) -> Option<Upstream> {
    let mut deadline = Instant::now() + ATTEMPTS_TIMEOUT;
    let mut tried = vec![];
    let last_deadline = deadline + HOLD_TIMEOUT;
    while Instant::now() < deadline {
        let settings = relay.settings();
        let import = import_of(&settings.config, key, open)?;
        let route = relay.state().gateway.route(import, open.port, &tried, relay.now());
        match route {
            Route::Refuse => return None,
            Route::Wait => {}
            Route::Here => {
                let replicas =
                    |config: &GatewayConfig| Some(import_of(config, key, open)?.local.clone());
                if let Ok(replica) = export::connect_to_replica(relay, open.port, replicas).await {
                    return Some(Upstream::Here(replica));
                }
            }
            Route::Neighbour(sessions) => {
                let id = *sessions.choose(&mut rand::rng())?;
                let session = relay.state().sessions.get(&id).cloned();
                let is_first_try = !tried.contains(&id);
                tried.push(id);
                if let Some(session) = session {
                    *last_link = Some(session.link);
                    let began = Instant::now();
                    let attempt = timeout_at(last_deadline, request(relay, &session, open));
                    if let Some(Ok(Some(spare))) = session.ended.run_until_cancelled(attempt).await
                    {
                        return Some(Upstream::Neighbour(session, Box::new(spare)));
                    }
                    // The time that it has waited for a rollout does not count.
                    deadline =
                        last_deadline.min(deadline + began.elapsed().saturating_sub(RETRY_TIMEOUT));
                }
                if is_first_try {
                    continue;
                }
            }
        }
        sleep(RETRY_PAUSE).await;
    }
    None
}

/// Asks one gateway of a neighbour for a connection, and gives up if it is silent.
async fn request(relay: &Relay, session: &Session, open: &Open) -> Option<Spare> {
    let round_trip = relay.state().gateway.round_trip(session.id).unwrap_or_default();
    let patience = 2 * WAITING_INTERVAL + 4 * Duration::from_millis(round_trip.0);
    let mut spare = timeout(patience, session.take_spare()).await.ok()??;
    link::send(&mut spare.stream, open).await.ok()?;
    loop {
        match timeout(patience, link::receive(&mut spare.stream)).await.ok()?.ok()? {
            Opened::Connected => return Some(spare),
            // The pause keeps a neighbour from using up the processor with such answers.
            Opened::Waiting => sleep(RETRY_PAUSE).await,
            Opened::Refused(_) => return None,
        }
    }
}
