//! Checks whether this machine and its container runtime have what a deployment needs, before anything is created.
//!
//! In a cluster, containers may run on other nodes. So only external volumes are checked there, on all nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use fizz_model::{
    ProjectSelector, RuntimeId,
    spec::{Mount, MountKind, NamespaceMode, NetworkMode, ProjectSpec, ServiceSpec},
};
use fizz_node::{DeploymentPlan, FieldError, PlannedAction};
use fizz_runtime::{RuntimeError, RuntimeInfo};
use ipnet::IpNet;

use super::{admission::Admitted, networks::networks_of};
use crate::{
    app::App,
    members::fan_out::{self, Scope},
    routes::volumes,
};

/// Checks the plan of a dry run. If the runtime does not answer a question, that is no error.
pub(super) async fn check(
    app: &App,
    admitted: &Admitted,
    planned: &DeploymentPlan,
) -> Vec<FieldError> {
    let Some(project) = admitted.spec() else { return vec![] };
    let request = admitted.request();
    let has_runtime = request.taken_ports_and_names.is_some();
    if !request.dry_run || !has_runtime {
        return vec![];
    }
    let applied = planned.services.iter().filter(|service| service.action != PlannedAction::Remove);
    let services: Vec<&ServiceSpec> =
        applied.filter_map(|service| Some(&**project.services.get(&service.service)?)).collect();
    let mut errors = check_external_volumes(app, project, &services).await;
    let is_single_node = fan_out::is_single_node(&app.backend.view());
    if let Ok(info) = app.backend.runtime.info().await
        && is_single_node
    {
        if !planned.overlay {
            errors.extend(check_external_networks(app, project, &services, &info).await);
            errors.extend(check_subnets(app, project, &services, planned).await);
        }
        let existing = app.backend.runtime.container_summaries().await.unwrap_or_default();
        let existing: BTreeSet<String> =
            existing.into_iter().map(|container| container.name).collect();
        for service in services {
            errors.extend(check_containers(app, project, service, &existing).await);
            errors.extend(check_machine(service, &info));
        }
    }
    errors
}

async fn check_external_volumes(
    app: &App,
    project: &ProjectSpec,
    services: &[&ServiceSpec],
) -> Vec<FieldError> {
    let mounts = services.iter().flat_map(|service| &service.container.mounts);
    let used: BTreeSet<String> = mounts.filter_map(volume_key).collect();
    let external = used.iter().filter_map(|key| Some((key, project.volumes.get(key)?)));
    let external: Vec<_> = external.filter(|(_, volume)| volume.external).collect();
    let view = app.backend.view();
    // A node that does not answer may have the volumes.
    if external.is_empty()
        || fan_out::live_members(&view).len() < fan_out::other_member_count(&view.state, view.me)
    {
        return vec![];
    }
    // An external volume is not among the project's own. Only a trusted client may use one.
    let app = app.clone().limited_to(ProjectSelector::all());
    let listed = volumes::list_all(&app, Scope::Cluster, None, true).await;
    let Ok((existing, warnings)) = listed else { return vec![] };
    let missing = external.into_iter().filter(|(_, spec)| {
        warnings.is_empty() && !existing.iter().any(|volume| volume.name == spec.name)
    });
    let mut errors = vec![];
    for (key, spec) in missing {
        let name = &spec.name;
        let message = format!(
            "external volume `{name}` not found; create it with `docker volume create {name}`, or remove `external`"
        );
        errors.push(FieldError::new(&["volumes", key], message));
    }
    errors
}

/// The key in the Compose file of the named volume that a mount uses.
fn volume_key(mount: &Mount) -> Option<String> {
    match &mount.kind {
        MountKind::Volume { name, .. } => name.clone(),
        MountKind::Bind(_) | MountKind::Tmpfs { .. } | MountKind::Image { .. } => None,
    }
}

async fn check_external_networks(
    app: &App,
    project: &ProjectSpec,
    services: &[&ServiceSpec],
    info: &RuntimeInfo,
) -> Vec<FieldError> {
    let used: BTreeSet<&String> =
        services.iter().flat_map(|service| networks_of(service)).collect();
    let mut errors = vec![];
    for key in used {
        let Some(spec) = project.networks.get(key).filter(|network| network.external) else {
            continue;
        };
        // This does not create external networks, but checks that they exist.
        let result = app.backend.runtime.ensure_network(spec, &BTreeMap::new()).await;
        if let Err(RuntimeError::NotFound { .. }) = result {
            let name = &spec.name;
            let program = info.name;
            let message = format!(
                "external network `{name}` not found; create it with `{program} network create {name}`, or remove \
                 `external`"
            );
            errors.push(FieldError::new(&["networks", key], message));
        }
    }
    errors
}

/// Finds new networks whose subnets overlap with those of existing networks.
async fn check_subnets(
    app: &App,
    project: &ProjectSpec,
    services: &[&ServiceSpec],
    planned: &DeploymentPlan,
) -> Vec<FieldError> {
    let used: BTreeSet<&String> =
        services.iter().flat_map(|service| networks_of(service)).collect();
    let new_networks = planned.networks.iter().filter(|network| used.contains(network));
    let new_networks = new_networks.filter_map(|key| Some((key, project.networks.get(key)?)));
    let new_subnets = new_networks.flat_map(|(key, spec)| {
        let subnets = spec.ipam.pools.iter().filter_map(|pool| pool.subnet.as_ref()?.parse().ok());
        subnets.map(move |network: IpNet| (key, &spec.name, network))
    });
    let new_subnets: Vec<(&String, &String, IpNet)> = new_subnets.collect();
    if new_subnets.is_empty() {
        return vec![];
    }
    let existing = app.backend.runtime.subnets().await.unwrap_or_default();
    let existing: Vec<(String, IpNet)> = existing
        .into_iter()
        .filter_map(|(name, network)| Some((name, network.parse().ok()?)))
        .collect();
    let errors = new_subnets.into_iter().filter_map(|(key, name, subnet)| {
        let (other, other_subnet) = existing
            .iter()
            .find(|(other, other_subnet)| other != name && overlaps(other_subnet, &subnet))?;
        // The name of a network begins with that of its project.
        let other = if app.projects.is_all() {
            format!("network `{other}`")
        } else {
            "another network".to_owned()
        };
        let message =
            format!("subnet {subnet} overlaps with {other_subnet} of {other}; choose another");
        Some(FieldError::new(&["networks", key, "ipam"], message))
    });
    errors.collect()
}

fn overlaps(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}

/// Finds references of a service to containers outside the project that do not exist. A reference is a name or an id.
async fn check_containers(
    app: &App,
    project: &ProjectSpec,
    service: &ServiceSpec,
    existing: &BTreeSet<String>,
) -> Vec<FieldError> {
    let spec = &service.container;
    let network = match &spec.network {
        NetworkMode::Container(name) => Some(name),
        NetworkMode::Networks(_)
        | NetworkMode::None
        | NetworkMode::Host
        | NetworkMode::Bridge
        | NetworkMode::Service(_)
        | NetworkMode::Named(_) => None,
    };
    let mut references = vec![("network_mode", network.cloned())];
    references.push(("ipc", container_name(spec.security.ipc.as_ref())));
    references.push(("pid", container_name(spec.security.pid.as_ref())));
    let containers = spec.volumes_sources().filter(|source| source.is_container);
    references.extend(containers.map(|source| ("volumes_from", Some(source.name.to_owned()))));
    references.extend(
        spec.external_links
            .iter()
            .map(|external_link| ("external_links", Some(external_link.0.clone()))),
    );
    let mut errors = vec![];
    for (key, name) in references {
        let Some(name) = name else { continue };
        if existing.contains(&name) || belongs_to_project(project, &name) {
            continue;
        }
        let result = app.backend.runtime.inspect(&RuntimeId(name.as_str().into())).await;
        if let Err(RuntimeError::NotFound { .. }) = result {
            let message = format!("container `{name}` not found; start it first");
            errors.push(FieldError::new(&["services", service.name.as_str(), key], message));
        }
    }
    errors
}

/// The container whose namespace a service joins.
fn container_name(mode: Option<&NamespaceMode>) -> Option<String> {
    match mode? {
        NamespaceMode::Container(name) => Some(name.clone()),
        NamespaceMode::Host | NamespaceMode::Service(_) | NamespaceMode::Other(_) => None,
    }
}

/// Whether a name is that of one of the project's own containers.
fn belongs_to_project(project: &ProjectSpec, name: &str) -> bool {
    project.services.values().any(|service| match &service.container_name {
        Some(container_name) => container_name.as_str() == name,
        None => name.starts_with(&format!("{}-{}-", project.name, service.name)),
    })
}

/// Finds devices, paths and OCI runtimes that a service needs and that this machine does not have.
fn check_machine(service: &ServiceSpec, info: &RuntimeInfo) -> Vec<FieldError> {
    let spec = &service.container;
    let name = service.name.as_str();
    let is_missing = |text: &str| text.starts_with('/') && !Path::new(text).exists();
    let mut errors = vec![];
    let devices = spec.resources.devices.iter().map(|device| &device.source);
    for device in devices.filter(|device| is_missing(device)) {
        let message = format!("this machine has no device {device}; connect it, or remove it");
        errors.push(FieldError::new(&["services", name, "devices"], message));
    }
    for mount in &spec.mounts {
        if let MountKind::Bind(bind) = &mount.kind
            && !bind.create_host_path
            && is_missing(&bind.source)
        {
            let source = &bind.source;
            // An empty directory that can only be read is of no use.
            let or_else = if mount.read_only { "" } else { ", or set `create_host_path: true`" };
            let message = format!("{source} does not exist; create it{or_else}");
            errors.push(FieldError::new(&["services", name, "volumes"], message));
        }
    }
    let oci_runtimes = &info.oci_runtimes;
    // The container runtime itself finds OCI runtimes that are given by their shim or path.
    if let Some(runtime) = &spec.oci_runtime
        && !runtime.contains(['.', '/'])
        && !oci_runtimes.is_empty()
        && !oci_runtimes.contains(runtime)
    {
        let message = format!(
            "{} has no runtime `{runtime}`; install it, or use one of {}",
            info.name,
            oci_runtimes.join(", ")
        );
        errors.push(FieldError::new(&["services", name, "runtime"], message));
    }
    errors
}

#[cfg(test)]
mod tests {
    use fizz_compose::{decode, json, problem::Problems};
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_resources_are_reported_for_each_service() {
        let mount = |create: bool| {
            json!({"type": "bind", "source": "/no/such", "target": "/a",
                   "bind": {"create_host_path": create}})
        };
        let device = |path: &str| json!({"source": path, "target": "/dev/x", "permissions": "rwm"});
        let model = json!({"name": "shop", "services": {
            "a": {"image": "a", "runtime": "kata", "volumes": [mount(false)],
                  "devices": [device("/dev/null"), device("/dev/no-such"), device("vendor.com/gpu=0")]},
            "b": {"image": "b", "runtime": "runc", "volumes": [mount(true)]},
            "c": {"image": "c", "runtime": "io.containerd.kata.v2"},
        }});
        let mut problems = Problems::default();
        let project = decode::project(&json::to_tree(&model), &mut problems);
        let project = project.unwrap_or_else(|| panic!("{problems}"));
        let info = RuntimeInfo {
            name: "docker",
            version: String::new(),
            api_version: String::new(),
            os: String::new(),
            architecture: String::new(),
            cpus: 1,
            memory_bytes: 1,
            live_restore: false,
            root: String::new(),
            oci_runtimes: vec!["runc".to_owned()],
        };
        let errors = project.services.values().flat_map(|service| check_machine(service, &info));
        let errors: Vec<String> = errors.map(|error| error.to_string()).collect();
        assert_eq!(errors.len(), 3, "{errors:#?}");
        for (error, start) in errors.iter().zip([
            "services.a.devices: this machine has no device /dev/no-such",
            "services.a.volumes: /no/such does not exist",
            "services.a.runtime: docker has no runtime `kata`",
        ]) {
            assert!(error.starts_with(start), "{error}");
        }
        assert!(
            belongs_to_project(&project, "shop-a-1") && !belongs_to_project(&project, "shop-x-1")
        );
    }
}
