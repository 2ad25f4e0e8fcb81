//! Refuses to move running containers from the engine's networks to the mesh if something that works would stop working, or
//! if more clients would reach them.
//!
//! That move happens in `fizz up --adopt` in a cluster, and in the first deployment after `fizz init`. Each error names a
//! way forward.

use std::{collections::BTreeSet, time::Duration};

use fizz_cluster::state::ClusterState;
use fizz_model::{
    registry::proxy_of_image,
    spec::{ExtendedProject, NetworkMode, NetworkSpec, ProjectSpec, ServiceSpec, ThirdPartyProxy},
};
use fizz_node::{DeployRequest, ENGINE_NETWORKS, FieldError, Refusal};
use fizz_runtime::{RunningContainer, labels};
use tokio::time::timeout;

use super::{
    admission::Admitted,
    engine_inventory::EngineInventory,
    engine_settings::{self, Differences, LAN_DRIVERS},
    existing_networks::unknown_network,
    submit,
};
use crate::{
    access::confinement::Trust,
    app::App,
    problem::{ApiError, ApiResult},
    routes::{engine, firewall},
};

/// How containers get the OCI hook.
const AVOID_PAUSE: &str =
    "use Docker 28.2 or later with its default settings and finish any upgrade of Fizz";

const USE_OWN_PROXY: &str = "or remove that proxy, as Fizz's own reads the same labels";

/// How long the engine may take to tell its settings, if they lead only to warnings.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(3);

/// The largest number of containers that a message names.
const NAMES_MAX: usize = 5;

/// A project that moves, and what the engine of its node has.
struct Move<'a> {
    project: &'a ExtendedProject,
    /// The running containers of other projects and tools.
    other_containers: &'a [RunningContainer],
    /// Whether containers join networks themselves, and not through a pause container.
    has_oci_hook: bool,
}

/// What a move to the mesh adds to a plan.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The reasons not to move.
    pub(super) errors: Vec<FieldError>,
    pub(crate) warnings: Vec<FieldError>,
}

/// The findings for the plan of a deployment, if it moves running containers to the mesh. Unless it is a dry run, it is
/// refused if there are errors.
pub(super) async fn findings(
    app: &App,
    inventory: &EngineInventory,
    admitted: &Admitted,
    adopt: bool,
) -> ApiResult<Option<Findings>> {
    let Some(project) = &admitted.extended_project() else { return Ok(None) };
    let request = admitted.request();
    let view = app.backend.view();
    let deployed = view.state.deployments().get(&project.name);
    if view.address_plan.is_none() || !deployed.map_or(adopt, |deployment| !deployment.overlay) {
        return Ok(None);
    }
    if !will_be_in_mesh(app, request).await? {
        return Ok(None);
    }
    refuse_losses(find_losses(app, inventory, project).await?, request.dry_run).map(Some)
}

/// For a project in the mesh that moves no containers: how it differs from what this node's engine would give it. A
/// project that is deployed already is warned only of wider access.
pub(super) async fn warnings_without_move(app: &App, project: &ProjectSpec) -> Vec<FieldError> {
    let Some(docker) = app.backend.runtime.docker_api() else { return vec![] };
    // The containers may run on other nodes, so this engine must not hold up the plan.
    let settings = match timeout(SETTINGS_TIMEOUT, engine::settings(app, docker)).await {
        Ok(Ok(settings)) => settings,
        Ok(Err(error)) => return unchecked_ports(project, &error.to_string()),
        Err(_) => return unchecked_ports(project, "Docker did not respond in time"),
    };
    let Differences { mut wider_access, others } = engine_settings::compare(project, &settings);
    if app.backend.view().state.deployments().get(&project.name).is_none() {
        wider_access.extend(others);
    }
    wider_access
}

/// The warnings for a project's published ports if the engine's settings are unknown.
fn unchecked_ports(project: &ProjectSpec, why: &str) -> Vec<FieldError> {
    let message = format!(
        "can't tell whether more clients reach these ports than with this node's Docker: {why}"
    );
    let publishing = project.services.values().filter(|it| firewall::is_open(it));
    publishing
        .map(|it| FieldError::new(&["services", it.name.as_str(), "ports"], message.clone()))
        .collect()
}

/// For a project in the mesh that moves no containers: the services on an engine's network that their proxy would not find
/// behind a pause container. That proxy may be hidden from the client, or run on another node.
pub(super) async fn unfound_backends(app: &App, project: &ExtendedProject) -> Vec<FieldError> {
    let services = project.services.values();
    let on_engine =
        services.filter(|it| !project.extension.of(&it.name).engine_networks.is_empty());
    let backends: Vec<_> = on_engine.filter_map(|it| Some((it, proxy_named_by(it)?))).collect();
    let docker = app.backend.runtime.docker_api().filter(|_| !backends.is_empty());
    let Some(docker) = docker else { return vec![] };
    let Ok(Ok(has_hook)) = timeout(SETTINGS_TIMEOUT, docker.has_hook()).await else {
        return vec![];
    };
    let has_oci_hook = has_hook && cluster_allows_oci_hook(&app.backend.view().state);
    let warnings = backends.into_iter().filter_map(|(service, kind)| {
        let message = hidden_by_pause_container(service, kind, has_oci_hook)?;
        let path = ["services", service.name.as_str()];
        Some(FieldError::new(&path, format!("a proxy that reads Docker's socket {message}")))
    });
    warnings.collect()
}

/// Whether a project is in the mesh after this request. Only the node can tell, so it plans the request.
pub(super) async fn will_be_in_mesh(app: &App, request: &DeployRequest) -> ApiResult<bool> {
    Ok(submit::plan(app, request.clone()).await?.overlay)
}

/// The findings about moving a project to the mesh. Unless it is a dry run, their errors are a refusal.
pub(crate) async fn check(
    app: &App,
    project: &ExtendedProject,
    trust: Trust,
    dry_run: bool,
) -> ApiResult<Findings> {
    let inventory = EngineInventory::new(trust);
    refuse_losses(find_losses(app, &inventory, project).await?, dry_run)
}

fn refuse_losses(findings: Findings, dry_run: bool) -> ApiResult<Findings> {
    if dry_run || findings.errors.is_empty() {
        return Ok(findings);
    }
    let lines: Vec<String> = findings.errors.iter().map(ToString::to_string).collect();
    Err(Refusal::Conflict(lines.join("\n")).into())
}

/// Whether new containers may get the OCI hook, if the engine has it. As in the daemon's `may_use_oci_hook`, they do not while there
/// are older members, or during the trial of an upgrade from an older version.
fn cluster_allows_oci_hook(state: &ClusterState) -> bool {
    state.supports(ENGINE_NETWORKS).is_ok()
        && state.encoding_version_max() >= ENGINE_NETWORKS.encoding_version
}

async fn find_losses(
    app: &App,
    inventory: &EngineInventory,
    project: &ExtendedProject,
) -> ApiResult<Findings> {
    let Some(engine) = inventory.home_engine(app, project).await? else {
        return Ok(Findings::default());
    };
    let other_containers = engine.other_containers.as_slice();
    let view = app.backend.view();
    let has_oci_hook = engine.has_oci_hook && cluster_allows_oci_hook(&view.state);
    let planned = Move { project, other_containers, has_oci_hook };
    let mut errors = vec![];
    for (key, network) in &project.networks {
        let is_of_other_project = view
            .projects
            .values()
            .any(|other| other.networks.values().any(|it| it.name == network.name && !it.external));
        let message = if !network.external {
            planned.loss_of_own_network(key, network)
        } else if is_of_other_project {
            None
        } else if engine.settings.networks.get(&network.name).is_some_and(|it| it.is_of_swarm) {
            planned.loss_of_swarm_network(key, network)
        } else if engine.networks.contains(&network.name) {
            planned.loss_of_external_network(key, network)
        } else if let Some(why) = &engine.network_failure
            && planned.loss_of_external_network(key, network).is_some()
        {
            let error = unknown_network(key, &network.name, why);
            return Err(ApiError::NotReady(vec![error.to_string()]));
        } else {
            None
        };
        errors.extend(message.map(|message| FieldError::new(&["networks", key], message)));
    }
    for service in project.services.values() {
        let message = planned.lost_backend(service);
        let path = ["services", service.name.as_str()];
        errors.extend(message.map(|message| FieldError::new(&path, message)));
    }
    let Differences { wider_access, others } = engine_settings::compare(project, &engine.settings);
    errors.extend(wider_access);
    Ok(Findings { errors, warnings: others })
}

impl Move<'_> {
    fn users_of(&self, key: &str) -> impl Iterator<Item = &ServiceSpec> {
        let services = self.project.services.values().map(AsRef::as_ref);
        services.filter(move |it| it.container.attachments().any(|(other, _)| other == key))
    }

    /// What a network that the project creates has in the engine, and would not have in the mesh.
    fn loss_of_own_network(&self, key: &str, network: &NetworkSpec) -> Option<String> {
        self.users_of(key).next()?;
        let name = &network.name;
        let way_forward = format!(
            "to keep the engine's network, replace its definition with `name: {name}` and `external: true`"
        );
        if let Some(driver) = network.driver.as_deref().filter(|it| LAN_DRIVERS.contains(it)) {
            return Some(format!(
                "the containers on `{name}` would lose their addresses on the local network, as the mesh has no \
                 `{driver}` driver; {way_forward}"
            ));
        }
        // Fizz's own containers keep reaching those that have moved.
        let others =
            self.other_containers.iter().filter(|it| !it.labels.contains_key(labels::NODE));
        let on_network = others.filter(|it| it.networks.contains(name));
        let names: Vec<&str> = on_network.map(|it| it.name.as_str()).take(NAMES_MAX).collect();
        if names.is_empty() {
            return None;
        }
        Some(format!(
            "other containers on `{name}` would no longer reach this project, which moves to the mesh: {}; {way_forward}",
            names.join(", ")
        ))
    }

    /// Why containers would leave an external network of this engine without having been told to.
    fn loss_of_external_network(&self, key: &str, network: &NetworkSpec) -> Option<String> {
        let mut users = self.users_of(key);
        let service =
            users.find(|it| !self.project.extension.of(&it.name).engine_networks.contains(key))?;
        Some(format!(
            "{} would leave the engine's network `{}`; to keep it, deploy with `fizz up` on a node with Docker and without \
             `x-fizz.engine_networks`, after all nodes have been upgraded, and otherwise run `fizz down` or `docker compose \
             down` first",
            service.name, network.name
        ))
    }

    /// This engine does not know which containers the swarm's other nodes have on the network, so any may be cut off.
    fn loss_of_swarm_network(&self, key: &str, network: &NetworkSpec) -> Option<String> {
        let service = self.users_of(key).next()?;
        Some(format!(
            "`{}` is a network of Docker Swarm, which the mesh does not join, so {} and the other containers on it would no \
             longer reach each other; connect them by a bridge network with `external: true`, or move them all to Fizz, \
             and remove this project's containers before you deploy it",
            network.name, service.name
        ))
    }

    /// Why a proxy that reads the engine's socket would no longer find a service that has labels for it.
    fn lost_backend(&self, service: &ServiceSpec) -> Option<String> {
        if !matches!(service.container.network, NetworkMode::Networks(_)) {
            return None;
        }
        let kind = proxy_named_by(service)?;
        let proxy = proxy_name(self.project, self.other_containers, kind)?;
        let lost = format!("{proxy} reads Docker's socket, and would no longer find this service");
        if self.project.extension.of(&service.name).engine_networks.is_empty() {
            return Some(format!(
                "{lost}, as Docker does not know addresses in the mesh; put both on a Docker network with `external: true`, \
                 {USE_OWN_PROXY}"
            ));
        }
        let message = hidden_by_pause_container(service, kind, self.has_oci_hook)?;
        Some(format!("{proxy} reads Docker's socket, and {message}"))
    }
}

/// What a proxy misses of a service that gets a pause container, and the way forward. The proxy is the sentence's subject.
fn hidden_by_pause_container(
    service: &ServiceSpec,
    kind: ThirdPartyProxy,
    has_oci_hook: bool,
) -> Option<String> {
    if has_oci_hook && service.container.oci_runtime.is_none() {
        return None;
    }
    // Traefik follows a container to its pause container, but finds no ports there.
    if kind != ThirdPartyProxy::Traefik {
        Some(format!(
            "would no longer find this service behind its pause container; {AVOID_PAUSE}, {USE_OWN_PROXY}"
        ))
    } else if names_traefik_port(service) {
        None
    } else {
        Some(format!(
            "would find no port of this service behind its pause container; add the label \
             `traefik.http.services.{}.loadbalancer.server.port`, or {AVOID_PAUSE}",
            service.name
        ))
    }
}

/// The name of a proxy of this kind in the project or beside it.
pub(super) fn proxy_name(
    project: &ProjectSpec,
    other_containers: &[RunningContainer],
    kind: ThirdPartyProxy,
) -> Option<String> {
    let mut services = project.services.values();
    let own = services.find(|it| proxy_of_image(&it.container.image) == Some(kind));
    let other = other_containers.iter().find(|it| proxy_of_image(&it.image) == Some(kind));
    let own = own.map(|service| format!("service {}", service.name));
    own.or_else(|| other.map(|container| format!("container {}", container.name)))
}

/// The proxy for which a service has labels or variables.
pub(super) fn proxy_named_by(service: &ServiceSpec) -> Option<ThirdPartyProxy> {
    let spec = &service.container;
    let prefixes: BTreeSet<&str> =
        spec.labels.keys().filter_map(|name| name.split(['.', '_']).next()).collect();
    let is_disabled = spec.labels.get("traefik.enable").is_some_and(|value| value == "false");
    if prefixes.contains("traefik") && !is_disabled {
        Some(ThirdPartyProxy::Traefik)
    } else if prefixes.contains("caddy") {
        Some(ThirdPartyProxy::Caddy)
    } else {
        spec.environment.contains_key("VIRTUAL_HOST").then_some(ThirdPartyProxy::NginxProxy)
    }
}

/// Whether a service's labels tell Traefik its port.
fn names_traefik_port(service: &ServiceSpec) -> bool {
    let mut labels = service.container.labels.keys();
    labels.any(|name| name.to_ascii_lowercase().ends_with(".loadbalancer.server.port"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fizz_cluster::state::{Change, EncodingVersion, NodeRecord, WriterId};
    use fizz_model::{NodeId, NodeState, WallTime};

    use super::*;

    #[test]
    fn containers_get_no_oci_hook_while_an_older_version_may_run() {
        let older = EncodingVersion(ENGINE_NETWORKS.encoding_version.0 - 1);
        let mut state = ClusterState::new(WriterId(1));
        assert!(cluster_allows_oci_hook(&state));
        let in_trial = ClusterState::new(WriterId(1)).with_encoding_version_max(older);
        assert!(!cluster_allows_oci_hook(&in_trial));
        let member = NodeRecord {
            version: older.advertised_version("0"),
            ..NodeRecord::without_machine_facts("b".parse().unwrap(), NodeState::Alive, WallTime(0))
        };
        drop(state.write_change(Change::Node(NodeId(2), Some(Arc::new(member))), WallTime(1)));
        assert!(!cluster_allows_oci_hook(&state));
    }
}
