//! Writes the records of federation.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, FEDERATION, GatewayRecord, ImportEndpoint, LinkSide, NeighbourRecord,
    Pairing, PairingKey, PairingRecord,
};
use fizz_model::{
    LinkId, NeighbourName,
    federation::{HERE, NEIGHBOURS_MAX, Roster},
};

use crate::{
    FederationRequest, GatewayStatus, Now, Refusal, Response, agent::ContainerAgent, store::Store,
};

/// Carries out a request about federation.
pub(crate) fn change_federation(
    store: &mut Store,
    agent: &mut ContainerAgent,
    request: FederationRequest,
    now: Now,
) -> Result<Response, Refusal> {
    match request {
        FederationRequest::Add(name, record, roster) => add(store, name, record, roster, now)?,
        FederationRequest::Remove(name) => {
            if store.state.neighbours().get(&name).is_none() {
                return Err(Refusal::NotFound { what: "neighbour", name: name.to_string() });
            }
            let pairings = pairing_removals(&store.state, &name);
            let changes = [Change::Neighbour(name, None)].into_iter().chain(pairings);
            store.write_batch(changes.collect(), now);
        }
        FederationRequest::Accepted(link, roster) => {
            let time = store.cluster.skew_corrected_time(now);
            let change = neighbour_of(&store.state, link).and_then(|(name, record)| {
                let LinkSide::Host(invitation) = &record.side else { return None };
                let is_open =
                    time < invitation.expires && store.state.pairing(name) == Pairing::Unpaired;
                if is_open { first_pairing(name, link, roster) } else { None }
            });
            if let Some(change) = change {
                store.write(change, now);
            }
        }
        FederationRequest::Roster(link, roster) => {
            let pairing =
                neighbour_of(&store.state, link).map(|(name, _)| store.state.pairing(name));
            // A gateway that is behind must not undo a change of the nodes. The time falls when a cluster forgets a node.
            if let Some(Pairing::Paired(key, stored)) = pairing
                && stored.epoch <= roster.epoch
                && ((stored.epoch, stored.changed_ms) <= (roster.epoch, roster.changed_ms)
                    || stored.nodes == roster.nodes)
                && *stored != roster
            {
                let record = Arc::new(PairingRecord { link, roster });
                store.write(Change::Pairing(key.clone(), Some(record)), now);
            }
        }
        FederationRequest::Gateway(status) => {
            let record = status.map(|status| gateway_record(store, agent, status, now));
            if record.as_ref() != store.state.gateways().get(&store.me).map(AsRef::as_ref) {
                store.write(Change::Gateway(store.me, record.map(Arc::new)), now);
            }
        }
    }
    Ok(Response::Done)
}

/// Checks that the cluster can add a neighbour with this name and link. It may replace an unused invitation.
pub fn check_new_neighbour(
    state: &ClusterState,
    name: &NeighbourName,
    link: LinkId,
) -> Result<(), Refusal> {
    state.supports(FEDERATION).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let others = state.neighbours().iter().filter(|(other, _)| *other != name);
    let problem = match neighbour_of(state, link) {
        Some((other, NeighbourRecord { side: LinkSide::Host(_), .. })) => {
            format!(
                "this cluster has made that invitation for `{other}`: use it in the other cluster"
            )
        }
        Some((other, _)) => {
            format!("this cluster has already accepted that invitation as `{other}`")
        }
        None if name.as_str() == HERE => {
            format!("`{HERE}` stands for this cluster in imports: choose another name")
        }
        None if state.pairing(name) != Pairing::Unpaired => format!(
            "`{name}` is already a neighbour: choose another name, or remove it with `fizz federation rm {name}`"
        ),
        None if others.count() >= NEIGHBOURS_MAX => format!(
            "the cluster has reached its limit of {NEIGHBOURS_MAX} neighbours: remove unused ones"
        ),
        None => return Ok(()),
    };
    Err(Refusal::Conflict(problem))
}

fn add(
    store: &mut Store,
    name: NeighbourName,
    record: NeighbourRecord,
    roster: Option<Roster>,
    now: Now,
) -> Result<(), Refusal> {
    check_new_neighbour(&store.state, &name, record.link)?;
    let mut changes = pairing_removals(&store.state, &name);
    changes.extend(roster.and_then(|roster| first_pairing(&name, record.link, roster)));
    changes.push(Change::Neighbour(name, Some(Arc::new(record))));
    store.write_batch(changes, now);
    Ok(())
}

fn neighbour_of(state: &ClusterState, link: LinkId) -> Option<(&NeighbourName, &NeighbourRecord)> {
    state.neighbours().iter().map(|(name, record)| (name, &**record)).find(|it| it.1.link == link)
}

fn first_pairing(name: &NeighbourName, link: LinkId, roster: Roster) -> Option<Change> {
    let key = PairingKey { neighbour: name.clone(), first_node: *roster.nodes.first()? };
    Some(Change::Pairing(key, Some(Arc::new(PairingRecord { link, roster }))))
}

fn pairing_removals(state: &ClusterState, name: &NeighbourName) -> Vec<Change> {
    let keys = state.pairings().iter().map(|(key, _)| key).filter(|key| key.neighbour == *name);
    keys.map(|key| Change::Pairing(key.clone(), None)).collect()
}

/// The record for a status. Imports keep their addresses. One that gets none is left out until the next report.
fn gateway_record(
    store: &mut Store,
    agent: &mut ContainerAgent,
    status: GatewayStatus,
    now: Now,
) -> GatewayRecord {
    let current = store.state.gateways().get(&store.me).cloned().unwrap_or_default();
    let mut imports = BTreeMap::new();
    let mut taken = vec![];
    for (key, source) in status.imports {
        let held = current.imports.get(&key).map(|endpoint| endpoint.address);
        if let Some(address) = agent.import_address(store, held, &taken, now) {
            taken.push(address);
            imports.insert(key, ImportEndpoint { address, source });
        }
    }
    GatewayRecord { connected: status.connected, imports }
}

/// Deletes the records of gateways that are no longer members.
pub(crate) fn delete_departed_gateways(store: &mut Store, now: Now) {
    let state = &store.state;
    let departed = (state.gateways().iter())
        .filter(|(node, _)| state.has_left(**node) || state.nodes().get(node).is_none());
    let changes: Vec<_> = departed.map(|(node, _)| Change::Gateway(*node, None)).collect();
    for change in changes {
        store.write_low_priority(change, now);
    }
}
