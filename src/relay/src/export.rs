//! Connects a neighbour to a replica of an exported service.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use fizz_federation::{GatewayConfig, Open, Opened, Refusal, Replicas};
use fizz_model::{LinkId, NodeId, federation::ServiceHealth};
use rand::seq::IndexedRandom;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    link,
    pipe::LocalStream,
    relay::Relay,
    session::{Session, Spare},
};

/// How often a neighbour is told that its connection still waits.
pub(crate) const WAITING_INTERVAL: Duration = Duration::from_millis(500);

/// How long a connection waits for the new replica of a service that is being updated.
pub(crate) const HOLD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one replica may take to accept a connection, and how long healthy ones are tried.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before what has failed is tried again.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Waits for the neighbour's request on a spare, and serves it in a task of its own. Returns whether one came.
pub(crate) async fn await_request(relay: &Arc<Relay>, session: &Session, mut spare: Spare) -> bool {
    let Ok(open) = link::receive(&mut spare.stream).await else { return false };
    relay.spawn(serve(Arc::clone(relay), session.link, session.peer, open, spare));
    true
}

async fn serve(
    relay: Arc<Relay>,
    link: LinkId,
    peer: NodeId,
    open: Open,
    mut spare: Spare,
) -> io::Result<()> {
    let replicas = |config: &GatewayConfig| config.exported(link, peer, &open).cloned();
    let mut connecting = std::pin::pin!(connect_to_replica(&relay, open.port, replicas));
    let replica = loop {
        match timeout(WAITING_INTERVAL, &mut connecting).await {
            Ok(result) => break result,
            Err(_) => link::send(&mut spare.stream, &Opened::Waiting).await?,
        }
    };
    let replica = match replica {
        Ok(replica) => replica,
        Err(refusal) => {
            relay.record(link, |activity| activity.exported.failed += 1);
            return link::send(&mut spare.stream, &Opened::Refused(refusal)).await;
        }
    };
    link::send(&mut spare.stream, &Opened::Connected).await?;
    relay.record(link, |activity| activity.exported.connected += 1);
    let revoked =
        relay.until_revoked(link, peer, |config| config.exported(link, peer, &open).is_some());
    replica.pipe(&mut spare.stream, revoked).await;
    relay.record(link, |activity| activity.exported.closed += 1);
    Ok(())
}

/// Connects to one of the replicas that the configuration has at the time.
pub(crate) async fn connect_to_replica(
    relay: &Relay,
    port: u16,
    replicas: impl Fn(&GatewayConfig) -> Option<Replicas>,
) -> Result<LocalStream, Refusal> {
    let started = Instant::now();
    let mut tried = BTreeSet::new();
    let mut deadline = started + RETRY_TIMEOUT;
    let mut was_updating = false;
    loop {
        let Replicas { health, weights } =
            replicas(&relay.settings().config).ok_or(Refusal::NotExported)?;
        if health == ServiceHealth::Updating {
            deadline = (Instant::now() + RETRY_TIMEOUT).min(started + HOLD_TIMEOUT);
            was_updating = true;
        }
        // The end of a rollout may be known here before its new replica is.
        if (health == ServiceHealth::Down && !was_updating) || Instant::now() >= deadline {
            return Err(Refusal::Unavailable);
        }
        let untried: Vec<_> =
            weights.into_iter().filter(|(address, _)| !tried.contains(address)).collect();
        let chosen = untried.choose_weighted(&mut rand::rng(), |(_, weight)| u64::from(*weight));
        let Ok(&(address, _)) = chosen else {
            tried.clear();
            sleep(RETRY_PAUSE).await;
            continue;
        };
        tried.insert(address);
        if let Ok(Ok(socket)) =
            timeout(CONNECT_TIMEOUT, link::connect((address, port).into())).await
        {
            return Ok(LocalStream::new(socket));
        }
    }
}
