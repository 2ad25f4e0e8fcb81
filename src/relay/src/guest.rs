//! Dials the gateways of the neighbours that have invited this cluster: a session with each, and its spare connections.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use fizz_federation::{GatewayConfig, Hello, Purpose, Refusal, Role, SessionId, Side};
use fizz_model::{LinkId, federation::ImportSource};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::{
    sync::{Mutex, Semaphore},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::DropGuard;

use crate::{
    LinkError, export,
    link::{self, Dialled},
    relay::Relay,
    session::{Session, Spare},
};

/// The time between two attempts to begin a session, and the pause after a spare has failed.
const REDIAL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of a session's spares for one direction.
const SPARES_MIN: usize = 4;
const SPARES_MAX: usize = 128;

/// If a spare is used sooner than this, there are too few. If it has waited longer than the second, there are too many.
const WAIT_SHORT: Duration = Duration::from_millis(250);
const WAIT_LONG: Duration = Duration::from_secs(10);

/// The time after which an unused spare is replaced.
pub(crate) const SPARE_LIFETIME: Duration = Duration::from_secs(300);

/// The handshakes that a session makes at once, and the time between two. Three gateways behind one address stay within
/// the limits of a host.
const DIALS_MAX: usize = 32;
const DIAL_INTERVAL: Duration = Duration::from_millis(4);

/// Keeps a session with each address of the configuration.
pub(crate) async fn dial_neighbours(relay: Arc<Relay>) {
    let mut dialling: BTreeMap<(LinkId, SocketAddr), DropGuard> = BTreeMap::new();
    loop {
        let wanted = addresses(&relay.settings().config);
        dialling.retain(|target, _| wanted.contains(target));
        for &(link, address) in &wanted {
            dialling.entry((link, address)).or_insert_with(|| {
                let shared = Arc::clone(&relay);
                let stop = relay.retired.child_token();
                let guard = stop.clone().drop_guard();
                relay.spawn(async move {
                    while !stop.is_cancelled() {
                        let next_attempt = Instant::now() + REDIAL_INTERVAL;
                        if let Err(error) = keep_session(&shared, link, address).await {
                            shared.record(link, |activity| {
                                activity.error = Some(format!("{address}: {error}"))
                            });
                        }
                        sleep_until(next_attempt).await;
                    }
                });
                guard
            });
        }
        relay.until(|config| addresses(config) != wanted).await;
    }
}

fn addresses(config: &GatewayConfig) -> BTreeSet<(LinkId, SocketAddr)> {
    let mut all = BTreeSet::new();
    for (id, link) in &config.links {
        if let Role::Guest(addresses) = &link.role {
            all.extend(addresses.iter().map(|address| (*id, *address)));
        }
    }
    all
}

async fn dial(
    relay: &Relay,
    link: LinkId,
    address: SocketAddr,
    purpose: Purpose,
) -> Result<Dialled, LinkError> {
    let settings = relay.settings();
    let config = settings.config.links.get(&link).ok_or(Refusal::Unknown)?;
    let hello = Hello { link, endorsement: config.endorsement, purpose };
    link::dial(&settings.tls, address, &hello, |peer| config.trusted.contains(&peer)).await
}

/// Runs one session. It outlasts its address in the configuration, as it still works.
async fn keep_session(
    relay: &Arc<Relay>,
    link: LinkId,
    address: SocketAddr,
) -> Result<(), LinkError> {
    let Dialled { stream, peer, session } = dial(relay, link, address, Purpose::Session).await?;
    let remote_id = session.ok_or_else(link::invalid_message)?;
    let (session, outbox) = relay.open_session(link, peer);
    let dials = Semaphore::new(DIALS_MAX);
    let next_dial = Mutex::new(Instant::now());
    let spares = Spares { relay, session: &session, address, remote_id, dials, next_dial };
    let keep_spares = async { tokio::join!(spares.keep(Side::Host), spares.keep(Side::Guest)) };
    tokio::join!(
        relay.run_session(&session, stream, vec![], outbox),
        session.ended.run_until_cancelled(keep_spares)
    );
    Ok(())
}

/// The spares of a session.
struct Spares<'a> {
    relay: &'a Arc<Relay>,
    session: &'a Session,
    address: SocketAddr,
    remote_id: SessionId,
    dials: Semaphore,
    next_dial: Mutex<Instant>,
}

impl Spares<'_> {
    /// Keeps as many spares for one side as it uses.
    async fn keep(&self, opener: Side) {
        let mut spares = FuturesUnordered::new();
        loop {
            if spares.is_empty() {
                self.relay.until(|config| self.is_needed(config, opener)).await;
                spares.extend((0..SPARES_MIN).map(|_| self.wait_until_used(opener)));
            }
            let replacements = match spares.next().await.flatten() {
                _ if !self.is_needed(&self.relay.settings().config, opener) => 0,
                Some(waited) if waited < WAIT_SHORT => 2.min(SPARES_MAX - spares.len()),
                Some(waited) if waited < WAIT_LONG => 1,
                _ => usize::from(spares.len() < SPARES_MIN),
            };
            spares.extend((0..replacements).map(|_| self.wait_until_used(opener)));
        }
    }

    fn is_needed(&self, config: &GatewayConfig, opener: Side) -> bool {
        config.links.get(&self.session.link).is_some_and(|link| match opener {
            Side::Host => !link.exports.is_empty(),
            Side::Guest => {
                let source = ImportSource::Neighbour(link.name.clone());
                config.imports.values().any(|import| import.from.contains(&source))
            }
        })
    }

    /// Dials a spare. Returns how long it has waited, if it was used.
    async fn wait_until_used(&self, opener: Side) -> Option<Duration> {
        if let Some(spare) = self.dial(opener).await {
            let ready = Instant::now();
            let wait = async {
                match opener {
                    Side::Guest => self.session.offer_spare(spare).await,
                    Side::Host => export::await_request(self.relay, self.session, spare).await,
                }
            };
            match timeout(SPARE_LIFETIME, wait).await {
                Ok(true) => return Some(ready.elapsed()),
                Ok(false) => {}
                Err(_) => return None,
            }
        }
        sleep(REDIAL_INTERVAL).await;
        None
    }

    async fn dial(&self, opener: Side) -> Option<Spare> {
        let _dialling = self.dials.acquire().await.ok()?;
        let turn = {
            let mut next = self.next_dial.lock().await;
            *next = Instant::now().max(*next + DIAL_INTERVAL);
            *next
        };
        sleep_until(turn).await;
        let link = self.session.link;
        let purpose = Purpose::Spare(self.remote_id, opener);
        let _permit = self.relay.admit(link, purpose)?;
        let Dialled { stream, peer, .. } =
            dial(self.relay, link, self.address, purpose).await.ok()?;
        (peer == self.session.peer).then_some(Spare { stream, _permit })
    }
}
