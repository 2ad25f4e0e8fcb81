//! Finds the members of a group that share a node or a zone, and the moves that separate them.

use std::collections::BTreeSet;

use fizz_cluster::state::MemberId;
use fizz_model::{NodeId, ProjectName, ServiceKey, ServiceName, spec::replica_volume_name};
use fizz_scheduler::{Move, PlacementRules};

use super::status::SharedFate;
use crate::{
    Placements, placement::services::colocation_group_of, projects::parsed_project::ParsedProject,
    store::Store,
};

/// The members of a group that have a node.
pub(crate) type Places = Vec<(MemberId, NodeId)>;

/// A member that shares its node or its zone with another.
struct Separation {
    member: MemberId,
    from: NodeId,
    /// A better node, if there is one.
    to: Option<NodeId>,
    /// The other member, and its node.
    with: (MemberId, NodeId),
}

/// The assigned nodes of these services' replicas. A replica without one counts where its container is.
pub(crate) fn places_of(
    store: &Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    placements: &Placements,
) -> Places {
    let mut places = vec![];
    for service in services {
        let id = |slot| MemberId { service: service.clone(), slot };
        places.extend(placements.assignments(service).iter().map(|it| (id(it.slot), it.node)));
        let key = ServiceKey { project: project.clone(), service: service.clone() };
        places.extend(placements.unplaced(service).iter().filter_map(|unplaced| {
            let mut containers = store.containers.of_service(&key);
            Some((id(unplaced.slot), containers.find(|it| it.slot == unplaced.slot)?.node))
        }));
    }
    places.sort_unstable();
    places
}

/// The members that would fail together with another, the last first. Each move assumes that those before it are made.
fn separations(store: &Store, parsed: &ParsedProject, mut places: Places) -> Vec<Separation> {
    let table = store.node_cache.nodes();
    // A cluster in one zone can't lose less than all of its nodes with it.
    let zones: BTreeSet<&str> = table.iter().filter_map(|node| table.zone_of(node.id)).collect();
    let mut found = vec![];
    for index in (0..places.len()).rev() {
        let mut others = places.clone();
        let (member, from) = others.remove(index);
        let nodes: Vec<NodeId> = others.iter().map(|(_, node)| *node).collect();
        let zone = if zones.len() > 1 { table.zone_of(from) } else { None };
        let with = others.iter().find(|(_, node)| *node == from).or_else(|| {
            others.iter().find(|(_, node)| zone.is_some() && table.zone_of(*node) == zone)
        });
        let Some((with, rules)) = with.cloned().zip(parsed.rules.get(&member.service)) else {
            continue;
        };
        let best = table.open_to(rules).min_by_key(|node| table.crowding(*node, &nodes));
        let to = best.filter(|node| table.crowding(*node, &nodes) < table.crowding(from, &nodes));
        places[index].1 = to.unwrap_or(from);
        found.push(Separation { member, from, to, with });
    }
    found
}

/// Describes members that would fail together, if there are any.
pub(crate) fn shared_fate(
    store: &Store,
    parsed: &ParsedProject,
    places: Places,
) -> Option<SharedFate> {
    let all = separations(store, parsed, places);
    let found = all.iter().min_by_key(|it| (it.to.is_none(), it.with.1 != it.from))?;
    let Separation { member, from, with: (other, node), .. } = found;
    let (kind, name) = if node != from
        && let Some(zone) = store.node_cache.nodes().zone_of(*from)
    {
        ("zone", zone.to_owned())
    } else {
        ("node", store.state.node_name(*from))
    };
    let cause = format!("{} and {} share the {kind} {name}", member.min(other), member.max(other));
    let hint = match found.to {
        Some(to) => move_hint(store, parsed, found, to),
        None if node == from => "no other node can take one of them, so add a node".to_owned(),
        None => "no other zone can take one of them, so add a node in another zone".to_owned(),
    };
    Some(SharedFate { cause, hint })
}

fn move_hint(store: &Store, parsed: &ParsedProject, found: &Separation, to: NodeId) -> String {
    let ServiceKey { project, service } = &key_of(parsed, &found.member);
    let other = &found.with.0;
    let rules = parsed.rules.get(service);
    let has_common_data = rules.is_some_and(|it| it.local_volumes_and_paths().next().is_some());
    let colocated = colocation_group_of(store, &key_of(parsed, &found.member), parsed);
    if other.service == *service && has_common_data {
        "give each its own volume with `x-fizz.sharing: per_replica`".to_owned()
    } else if colocated.contains(&other.service) && colocated.len() > 1 {
        format!(
            "something that they share ties them to one node, which `fizz -p {project} explain {service}` shows"
        )
    } else if let Some(data) = data_of(store, parsed, &found.member) {
        format!("separate them with `fizz volume mv {data} {}`", store.state.node_name(to))
    } else {
        "separate them with `fizz rebalance`".to_owned()
    }
}

/// The moves that separate those members of a project's groups that have no data on their nodes.
pub(crate) fn separating_moves(store: &Store, parsed: &ParsedProject) -> Vec<Move> {
    let project = &parsed.spec.name;
    let Some(placements) = store.projects.placements(project) else { return vec![] };
    let all = parsed.groups.values().flat_map(|services| {
        separations(store, parsed, places_of(store, project, services, placements))
    });
    let movable = all.filter(|it| {
        let colocated = colocation_group_of(store, &key_of(parsed, &it.member), parsed);
        data_of(store, parsed, &it.member).is_none()
            && (colocated.len() == 1 || !colocated.contains(&it.with.0.service))
    });
    let moves = movable.filter_map(|Separation { member, from, to, .. }| {
        Some(Move { service: key_of(parsed, &member), slot: member.slot, from, to: to? })
    });
    moves.collect()
}

/// A volume or path whose move takes a member along.
fn data_of(store: &Store, parsed: &ParsedProject, member: &MemberId) -> Option<String> {
    let own = parsed.rules.get(&member.service)?.replica_volumes().next();
    own.map(|volume| replica_volume_name(volume, member.slot)).or_else(|| {
        let colocated = colocation_group_of(store, &key_of(parsed, member), parsed);
        let rules = colocated.iter().filter_map(|service| parsed.rules.get(service));
        rules.flat_map(PlacementRules::local_volumes_and_paths).next().cloned()
    })
}

fn key_of(parsed: &ParsedProject, member: &MemberId) -> ServiceKey {
    ServiceKey { project: parsed.spec.name.clone(), service: member.service.clone() }
}
