//! The nodes that services must run on, because of local data (volumes and bind-mounted host paths) or a locally built
//! image.
//!
//! A service's *target nodes* tell the scheduler where to place each slot. A node advertises its data and built images
//! in its record in the replicated state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::ServiceRecord;
use fizz_model::{LocalResource, NodeId, ServiceKey, ServiceName, Slot, spec::PullPolicy};
use fizz_scheduler::{
    self as scheduler, Count, PlacementGroup, PlacementRequest, PlacementRules, local_image_key,
};

use crate::{
    DataLocation, DeployRequest, NodeBoundService, Now,
    data::view::{DataView, Home},
    deployments::{
        decision::ServiceDecision,
        planned_groups::{is_node_local, planned_colocation_groups},
    },
    placement::{inputs::NewReplicas, services::simulate_placement_with},
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// The services of a planned deployment that can run on one node only, with that node. Empty without a cluster.
pub(crate) fn node_bound_services(
    store: &Store,
    parsed: &ParsedProject,
    selected: &BTreeSet<ServiceName>,
    request: &DeployRequest,
) -> Vec<NodeBoundService> {
    if !store.cluster.is_joined() {
        return vec![];
    }
    let mut node_bound_services = vec![];
    for group in planned_colocation_groups(store, parsed).iter() {
        let rules = |service: &ServiceName| parsed.rules.get(service);
        let has_data = |service: &ServiceName| {
            rules(service)
                .is_some_and(|rule| rule.paths().iter().any(|path| is_node_local(store, path)))
        };
        let location = if group.iter().any(has_data) {
            data_node(store, parsed, group, request)
        } else {
            None
        };
        for service in group.iter().filter(|service| selected.contains(*service)) {
            let Some(rules) = rules(service) else { continue };
            let mut data = None;
            if has_data(service)
                && let Some(DataNode { node, is_new }) = location
            {
                let paths = rules.paths().iter().filter(|path| is_node_local(store, path));
                data = Some(DataLocation { node, paths: paths.cloned().collect(), is_new });
            }
            let spec = parsed.spec.services.get(service);
            // The image is never pulled, and this machine lacks it.
            let lacks_image = spec.is_some_and(|spec| {
                !spec.has_build
                    && spec.pull == PullPolicy::Never
                    && !request.images.contains_key(service)
            });
            let is_built = parsed.has_local_image(service) && !lacks_image;
            let image = if is_built { image_node(store, service, rules, request) } else { None };
            let data = data.or_else(|| volumes_without_image(store, rules, image?));
            if data.is_none() && image.is_none() {
                continue;
            }
            let is_replicated = spec.is_some_and(|spec| !spec.deploy.mode.is_global());
            let starts_on = if !is_replicated {
                None
            } else if let Some(data) = &data {
                data.is_new.then_some(data.node)
            } else {
                image.filter(|image| *image == store.me && !is_image_on_others(store, rules))
            };
            node_bound_services.push(NodeBoundService {
                service: service.clone(),
                data,
                image,
                starts_on,
            });
        }
    }
    node_bound_services
}

/// The node for the data of a colocation group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DataNode {
    node: NodeId,
    /// Whether the data does not exist yet.
    is_new: bool,
}

/// The node that has the data of a colocation group, or runs its services already. For new data it is this node, which
/// the user has chosen for the request, if the services may run here and need no external volume of another node.
fn data_node(
    store: &Store,
    parsed: &ParsedProject,
    group: &[ServiceName],
    request: &DeployRequest,
) -> Option<DataNode> {
    match DataView::new(store, parsed).home(group) {
        Home::On(node) => Some(DataNode { node, is_new: false }),
        Home::Lost => None,
        Home::New => other_node_with_external_volume(store, parsed, group, request)
            .or_else(|| first_node(store, parsed, group))
            .map(|node| DataNode { node, is_new: true }),
    }
}

/// The only node that has an external volume of a group, unless it is this one.
fn other_node_with_external_volume(
    store: &Store,
    parsed: &ParsedProject,
    group: &[ServiceName],
    request: &DeployRequest,
) -> Option<NodeId> {
    let rules = group.iter().filter_map(|service| parsed.rules.get(service));
    for name in rules.flat_map(PlacementRules::local_volumes_and_paths) {
        if parsed.spec.volume_named(name).is_some_and(|volume| volume.external)
            && let Some(nodes) = request.existing_volumes.get(name)
            && nodes.len() == 1
            && !nodes.contains(&store.me)
        {
            return nodes.first().copied();
        }
    }
    None
}

/// Has new services start on the node that has their external volume. That node advertises the volume only once it knows
/// of the deployment, and by then the others have placed the services.
pub(crate) fn choose_nodes_for_external_volumes(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
    request: &DeployRequest,
) {
    if !parsed.spec.volumes.values().any(|volume| volume.external) {
        return;
    }
    for group in planned_colocation_groups(store, parsed).iter() {
        if let Some(node) = other_node_with_external_volume(store, parsed, group, request)
            && DataView::new(store, parsed).home(group) == Home::New
        {
            for spec in group.iter().filter_map(|service| parsed.spec.services.get(service)) {
                if !spec.deploy.mode.is_global() {
                    set_target_node(decisions, &spec.name, node);
                }
            }
        }
    }
}

/// Has the services that get a new volume of a plugin start on one node. Whether the plugin keeps the volume on that node is
/// known only once it has created it.
pub(crate) fn choose_nodes_for_plugin_volumes(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
) {
    if !store.cluster.is_joined() {
        return;
    }
    let deployed = store.projects.get(&parsed.spec.name);
    for volume in
        parsed.spec.volumes.values().filter(|volume| volume.has_plugin() && !volume.external)
    {
        let resource = LocalResource::PluginVolume(&volume.name).to_string();
        let is_user = |rules: &PlacementRules| rules.plugin_volumes().contains(&resource);
        let exists = store.node_cache.nodes_with_data_or_image(&resource).next().is_some()
            || deployed.is_some_and(|deployed| deployed.rules.values().any(is_user));
        if exists {
            continue;
        }

        let replicated = parsed.spec.services.values().filter(|spec| !spec.deploy.mode.is_global());
        let users = replicated.filter(|spec| parsed.rules.get(&spec.name).is_some_and(is_user));
        let users: Vec<ServiceName> = users.map(|spec| spec.name.clone()).collect();
        if let Some(node) = first_node(store, parsed, &users) {
            for service in &users {
                set_target_node(decisions, service, node);
            }
        }
    }
}

/// The location of a service's volumes, if the node with its built image does not have them: then the service can
/// start on no node.
fn volumes_without_image(
    store: &Store,
    rules: &PlacementRules,
    image: NodeId,
) -> Option<DataLocation> {
    let nodes: Vec<NodeId> = rules
        .local_volumes_and_paths()
        .flat_map(|resource| store.node_cache.nodes_with_data_or_image(resource))
        .collect();
    if nodes.contains(&image) {
        return None;
    }
    let node = *nodes.first()?;
    Some(DataLocation {
        node,
        paths: rules.local_volumes_and_paths().cloned().collect(),
        is_new: false,
    })
}

/// The node that has a service's built image. If no node advertises it, this is the current node, provided that the
/// request names the image. For a dry run this node needs only a runtime, as a missing image is built later.
fn image_node(
    store: &Store,
    service: &ServiceName,
    rules: &PlacementRules,
    request: &DeployRequest,
) -> Option<NodeId> {
    let nodes = || {
        rules.image().into_iter().flat_map(|text| store.node_cache.nodes_with_data_or_image(text))
    };
    let will_have_image = || match rules.image() {
        Some(_) => request.images.contains_key(service),
        None => request.dry_run && store.node_cache.has_runtime(store.me),
    };
    let node = nodes().find(|node| *node == store.me).or_else(|| nodes().next());
    node.or_else(|| will_have_image().then_some(store.me))
}

/// Whether another node has a service's built image, too.
fn is_image_on_others(store: &Store, rules: &PlacementRules) -> bool {
    rules.image().is_some_and(|text| {
        store.node_cache.nodes_with_data_or_image(text).any(|node| node != store.me)
    })
}

/// The node on which a new colocation group starts: this node if it is suitable, or the one that the scheduler chooses.
/// `None` if no node is suitable. This node is unsuitable if other programs use a port or name that the services need,
/// even though the scheduler does not know that yet.
fn first_node(store: &Store, parsed: &ParsedProject, group: &[ServiceName]) -> Option<NodeId> {
    let project = &parsed.spec.name;
    let has_conflict = !store
        .host
        .advertised_inventory
        .conflicting_ports_and_names(group.iter().filter_map(|service| parsed.rules.get(service)))
        .is_empty();
    let key =
        |service: &ServiceName| ServiceKey { project: project.clone(), service: service.clone() };
    let keys: Vec<ServiceKey> = group.iter().map(key).collect();
    let target_nodes = BTreeMap::new();
    let requests = keys.iter().filter_map(|service| {
        let rules = parsed.rules.get(&service.service)?;
        let count = Count::Slots(1);
        Some(PlacementRequest {
            service,
            rules,
            count,
            slots_to_place: None,
            containers: &[],
            target_nodes: &target_nodes,
        })
    });
    let group = PlacementGroup { requests: requests.collect(), colocated: group.len() > 1 };
    let usage = store.containers.usage();
    let explanations =
        scheduler::explain(&group, &keys.first()?.service, store.node_cache.nodes(), usage);
    let own_explanation = explanations.iter().find(|explanation| explanation.node == store.me);
    if !has_conflict
        && own_explanation.is_some_and(|explanation| {
            explanation.rejections.is_empty() || !explanation.slots.is_empty()
        })
    {
        return Some(store.me);
    }
    let assigned = scheduler::place(&group, store.node_cache.nodes(), usage)
        .assignments
        .first()
        .map(|assignment| assignment.node);
    assigned.filter(|node| !has_conflict || *node != store.me)
}

/// Chooses the nodes of services with new volumes, and records them in `target_nodes`. Otherwise nodes that disagree
/// about which nodes are alive could place such a service differently, and create its volume twice.
pub(crate) fn choose_nodes_for_new_volumes(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
    external_volumes: &BTreeSet<String>,
    now: Now,
) {
    let has_no_volumes = parsed.rules.values().all(|rules| rules.volumes().next().is_none());
    if !store.cluster.is_joined() || has_no_volumes {
        return;
    }
    let project = &parsed.spec.name;
    let key =
        |service: &ServiceName| ServiceKey { project: project.clone(), service: service.clone() };
    let mut records: BTreeMap<ServiceName, &mut ServiceRecord> = decisions
        .iter_mut()
        // A service with a cron schedule has a new slot for each run.
        .filter(|decision| decision.record.cron_start_time.is_none())
        .map(|decision| (decision.plan.service.clone(), &mut decision.record))
        .collect();
    let has_volumes = |service: &ServiceName| {
        let spec = parsed.spec.services.get(service);
        let mut volumes = parsed.rules.get(service).into_iter().flat_map(PlacementRules::volumes);
        spec.is_some_and(|spec| !spec.deploy.mode.is_global()) && volumes.next().is_some()
    };
    // No node advertises an external volume before its first deployment.
    let may_have_data = |service: &ServiceName| {
        let mut data =
            parsed.rules.get(service).into_iter().flat_map(PlacementRules::local_volumes_and_paths);
        store.containers.of_service(&key(service)).next().is_some()
            || data.any(|name| external_volumes.contains(name))
    };
    for group in planned_colocation_groups(store, parsed).iter() {
        let is_new =
            group.iter().any(|service| records.contains_key(service) && has_volumes(service))
                && !group.iter().any(may_have_data)
                && DataView::new(store, parsed).home(group) == Home::New;
        if !is_new {
            continue;
        }
        let group_records = group.iter().filter_map(|service| {
            let planned = records.get(service).map(|record| Arc::new((**record).clone()));
            let key = key(service);
            let record = planned.or_else(|| store.state.services().get(&key).cloned())?;
            Some((key, record))
        });
        let placement = simulate_placement_with(
            store,
            parsed,
            group_records.collect(),
            store.node_cache.nodes(),
            NewReplicas::MayShare,
            now,
        );
        for assignment in placement.assignments {
            if let Some(record) = records.get_mut(&assignment.service) {
                record.target_nodes.entry(assignment.slot).or_insert(assignment.node);
            }
        }
    }
}

/// Records the node on which each of these services starts as the target node of its replicas.
pub(crate) fn set_target_nodes(
    node_bound_services: &[NodeBoundService],
    decisions: &mut [ServiceDecision],
) {
    for NodeBoundService { service, starts_on, .. } in node_bound_services {
        if let Some(node) = *starts_on {
            set_target_node(decisions, service, node);
        }
    }
}

fn set_target_node(decisions: &mut [ServiceDecision], service: &ServiceName, node: NodeId) {
    let decision = decisions.iter_mut().find(|decision| decision.plan.service == *service);
    // A scheduled service has a new slot for each run.
    let decision = decision.filter(|decision| decision.record.cron_start_time.is_none());
    if let Some(ServiceDecision { record, .. }) = decision {
        record.target_nodes.extend((1..=record.replicas).map(|number| (Slot(number), node)));
    }
}

/// Advertises the new data and the built images of this node.
pub(crate) fn advertise_local_resources(
    store: &mut Store,
    node_bound_services: &[NodeBoundService],
    request: &DeployRequest,
    now: Now,
) {
    let built = node_bound_services.iter().filter(|node| node.image.is_some());
    let images = built.filter_map(|node| local_image_key(request.images.get(&node.service)?));
    let inventory = &mut store.host.advertised_inventory;
    for image in images.collect::<BTreeSet<_>>() {
        inventory.add_path_or_image(image);
    }
    for data in node_bound_services.iter().filter_map(|service| service.data.as_ref()) {
        if data.is_new && data.node == store.me {
            for path in &data.paths {
                inventory.add_path_or_image(path.clone());
            }
        }
    }
    for volume in &request.external_volumes {
        inventory.add_external_volume(volume.clone());
    }
    // The record is written before the deployment, so that the other nodes place its services correctly.
    store.write_own_record(now);
    store.refresh_node_cache();
}
