//! Resolves the host names at which neighbours are dialled, as the relay can't.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use fizz_federation::{LinkAddress, is_routable};
use fizz_model::federation::ADDRESSES_MAX;
use tokio::{net::lookup_host, sync::watch, time::timeout};

/// How often the names are resolved.
const INTERVAL: Duration = Duration::from_secs(10);

/// The addresses of each name, or why it has none.
pub(super) type Resolved = BTreeMap<LinkAddress, Result<Vec<SocketAddr>, String>>;

async fn resolve(address: &LinkAddress) -> Result<Vec<SocketAddr>, String> {
    let LinkAddress { host, port } = address;
    let found =
        lookup_host((host.as_str(), *port)).await.map_err(|error| format!("{host}: {error}"))?;
    let usable: Vec<_> = found
        .filter(|it| is_routable(it.ip()) || address.literal().is_some())
        .take(ADDRESSES_MAX)
        .collect();
    if usable.is_empty() {
        Err(format!("{host} has only loopback or link-local addresses"))
    } else {
        Ok(usable)
    }
}

/// The addresses of all names, and the errors for those that have none.
pub(super) async fn resolve_all(names: &[LinkAddress]) -> (Vec<SocketAddr>, Vec<String>) {
    let mut addresses = vec![];
    let mut errors = vec![];
    for name in names {
        match resolve(name).await {
            Ok(found) => addresses.extend(found),
            Err(error) => errors.push(error),
        }
    }
    (addresses, errors)
}

/// Keeps the addresses of the wanted names up to date. A name keeps its last ones while its lookup fails.
///
/// The lookups are made one after the other, as each holds one of the daemon's few threads for blocking work.
pub(super) async fn follow(
    mut wanted: watch::Receiver<BTreeSet<LinkAddress>>,
    resolved: watch::Sender<Resolved>,
) {
    loop {
        let names = wanted.borrow_and_update().clone();
        resolved.send_modify(|all| all.retain(|name, _| names.contains(name)));
        for name in names.iter().filter(|name| name.literal().is_none()) {
            let result = resolve(name).await;
            if result.is_ok() || !matches!(resolved.borrow().get(name), Some(Ok(_))) {
                resolved.send_modify(|all| drop(all.insert(name.clone(), result)));
            }
        }
        let interval = if names.is_empty() { Duration::MAX } else { INTERVAL };
        if let Ok(Err(_)) = timeout(interval, wanted.changed()).await {
            return;
        }
    }
}
