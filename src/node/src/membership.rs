//! Requests that change the cluster: the admission and removal of nodes, key rotation, and labels.
//!
//! The key of each epoch is stored wrapped for each member. A node's *admission* records who let it join, and how.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::{
    gossip::Epoch,
    state::{
        Availability, Change, EncodingVersion, NodeRecord, NodeSettings, SecretPath, WriterId,
    },
};
use fizz_model::{ContainerId, NodeId, NodeName, NodeState};

use super::{
    AdmitNodeRequest, KeyRotation, Now, Refusal, Response, agent::ContainerAgent,
    data::requests::lose_data_of, store::Store,
};

/// Accepts a node's request to join. It is a member from this write on.
pub(super) fn admit(
    store: &mut Store,
    request: AdmitNodeRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let AdmitNodeRequest { node, name, version, writer, age_recipient, address, admission } =
        request;
    if node == store.me {
        return Err(Refusal::Conflict("this node is already in its own cluster".to_owned()));
    }
    let namesake =
        store.state.nodes().iter().find(|(id, record)| {
            **id != node && record.name == name && !store.state.has_left(**id)
        });
    if let Some((namesake, _)) = namesake {
        return Err(name_conflict(store, *namesake, &name));
    }
    let (release, encoding_version) = EncodingVersion::parse_advertised(&version);
    if encoding_version < store.state.encoding_version() {
        return Err(Refusal::Conflict(format!(
            "`{name}` runs fizz {release}, which can't read this cluster's records: upgrade it first"
        )));
    }
    let current = store.state.nodes().get(&node);
    let settings = earlier_settings(store, node, &name);
    let record = NodeRecord {
        address: Some(address),
        writer,
        incarnation: current.map_or(0, |node| node.incarnation),
        admission: Some(admission),
        age_recipient,
        key_epoch: store.cluster.key_epoch().0,
        version,
        settings,
        ..NodeRecord::without_machine_facts(name, NodeState::Joining, now.wall)
    };
    store.write(Change::Node(node, Some(Arc::new(record))), now);
    store.notify_node_state(node, NodeState::Joining);
    Ok(Response::Done)
}

/// The refusal of a joining node whose name belongs to another member. A reinstalled machine must keep its name, as
/// placement rules refer to it. So another name is advised only if the member is known to run.
fn name_conflict(store: &Store, namesake: NodeId, name: &NodeName) -> Refusal {
    let state = match store.cluster.node_state(namesake) {
        _ if namesake == store.me => None,
        Some(NodeState::Alive) => None,
        Some(NodeState::Unreachable) => Some("it is unreachable"),
        Some(NodeState::Dead | NodeState::Left) => Some("it is dead"),
        Some(NodeState::Joining | NodeState::JoinFailed) | None => {
            Some("it has not finished joining")
        }
    };
    Refusal::Conflict(match state {
        Some(state) => format!(
            "the cluster already has a node named `{name}`, and {state}: if this machine replaces it, run \
             `fizz node rm {name}` on a member, and join again with a new token"
        ),
        None => format!(
            "the cluster already has a node named `{name}`, and it is alive: give this machine another name \
             (`node.name` in its configuration)"
        ),
    })
}

/// The settings of a joining node from its earlier membership, if it had one. A node that is known only from a
/// restored backup is found by its name, as it may be another machine.
fn earlier_settings(store: &Store, node: NodeId, name: &NodeName) -> NodeSettings {
    let nodes = store.state.nodes();
    if let Some(record) = nodes.get(&node).filter(|node| !node.is_placeholder_from_backup()) {
        // The availability is reset, as it is still that of the drain before the node left.
        return NodeSettings { availability: Availability::Schedulable, ..record.settings.clone() };
    }
    let mut saved =
        nodes.iter().map(|(_, node)| node).filter(|node| node.is_placeholder_from_backup());
    saved.find(|node| node.name == *name).map(|node| node.settings.clone()).unwrap_or_default()
}

/// Readmits a member whose data directory was restored from a backup, with its new writer id.
pub(super) fn readmit(
    store: &mut Store,
    node: NodeId,
    writer: WriterId,
    now: Now,
) -> Result<Response, Refusal> {
    let Some(current) = store.state.joined_node(node) else {
        return Err(Refusal::NotFound { what: "node", name: node.to_string() });
    };
    let mut record = NodeRecord::clone(current);
    record.writer = writer;
    if record.is_member() {
        // As the record says that it is alive again, the cluster returns to a version of the state's encoding that it
        // can read.
        record.state = NodeState::Alive;
    }
    store.write(Change::Node(node, Some(Arc::new(record))), now);
    Ok(Response::Done)
}

/// Removes a member from the cluster. With `rotation`, the other members get a new cluster key.
pub(super) fn remove_node(
    store: &mut Store,
    agent: &mut ContainerAgent,
    node: NodeId,
    force: bool,
    rotation: Option<KeyRotation>,
    now: Now,
) -> Result<Response, Refusal> {
    let Some(current) = store.state.joined_node(node).cloned() else {
        return Err(Refusal::NotFound { what: "node", name: node.to_string() });
    };
    if node == store.me {
        let reason = "a node can't remove itself: use `fizz leave`";
        return Err(Refusal::Conflict(reason.to_owned()));
    }
    let membership_state = store.cluster.node_state(node);
    if !force && matches!(membership_state, Some(NodeState::Alive | NodeState::Unreachable)) {
        return Err(Refusal::Conflict(format!(
            "`{}` is alive: run `fizz leave` on it, or remove it with --force",
            current.name
        )));
    }
    // This is checked first: if the rotation failed later, the removed member would keep a valid key.
    rotation.as_ref().map_or(Ok(()), |rotation| store.cluster.check_next_epoch(rotation.epoch))?;
    let epoch = rotation.as_ref().map_or(store.cluster.key_epoch(), |rotation| rotation.epoch);
    let record = NodeRecord {
        state: NodeState::Left,
        state_since: now.wall,
        key_epoch: epoch.0,
        ..(*current).clone()
    };
    store.write(Change::Node(node, Some(Arc::new(record))), now);
    if membership_state.is_none() {
        // Otherwise the change of its membership state reports this.
        store.notify_node_state(node, NodeState::Left);
    }
    let lost = lose_data_of(store, node, now);
    store.write_batch(lost, now);
    // A container's record is written by its own node, and the removed node no longer does that.
    let containers = store.state.containers_on(node).map(|container| container.id);
    let containers: Vec<ContainerId> = containers.collect();
    agent.delete_container_records(store, &containers, now);
    match rotation {
        Some(rotation) => rotate_cluster_key(store, rotation, now),
        None => Ok(Response::Done),
    }
}

/// Rotates the cluster's key, and deletes wrapped keys that are older than the previous one.
pub(super) fn rotate_cluster_key(
    store: &mut Store,
    rotation: KeyRotation,
    now: Now,
) -> Result<Response, Refusal> {
    let KeyRotation { epoch, key, wrapped } = rotation;
    store.cluster.check_next_epoch(epoch)?;
    let newest = store.cluster.key_epoch();
    let paths = store.state.secrets().iter().map(|(path, _)| path);
    let obsolete: Vec<SecretPath> = paths
        .filter(|path| {
            let SecretPath::ClusterKey(epoch, _) = path else { return false };
            Epoch(*epoch).number() + 1 < newest.number()
        })
        .cloned()
        .collect();
    for path in obsolete {
        store.write(Change::Secret(path, None), now);
    }
    for (node, sealed) in wrapped {
        // A node may have been removed since the daemon encrypted the key for it.
        if !store.state.is_admitted(node) {
            continue;
        }
        let path = SecretPath::ClusterKey(epoch.0, node);
        store.write(Change::Secret(path, Some(Arc::new(sealed))), now);
    }
    store.cluster.add_key(epoch, key);
    let reason = Some(format!("number {epoch}").into());
    store.pending_output.notify(
        "cluster.key",
        super::EventSubject::Node,
        Some("rotated".to_owned()),
        reason,
    );
    Ok(Response::Done)
}

/// Sets and removes labels of this node.
pub(super) fn set_labels(
    store: &mut Store,
    labels: BTreeMap<String, Option<String>>,
    now: Now,
) -> Result<Response, Refusal> {
    let own_record = store.state.nodes().get(&store.me);
    let mut assigned = own_record.map(|node| node.settings.labels.clone()).unwrap_or_default();
    for (key, value) in labels {
        match value {
            Some(value) => drop(assigned.insert(key, value)),
            None if assigned.remove(&key).is_some() => {}
            None if store.host.startup_record.labels.contains_key(&key) => {
                return Err(Refusal::Conflict(format!(
                    "label `{key}` is in the node's configuration (`node.labels`): remove it there"
                )));
            }
            None => return Err(Refusal::NotFound { what: "label", name: key }),
        }
    }
    store.update_own_record(now, |node| node.settings.labels = assigned);
    Ok(Response::Done)
}
