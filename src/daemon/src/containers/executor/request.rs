//! Converts a launch into the runtime's request. It does no I/O.

use std::collections::BTreeMap;

use fizz_model::{
    NodeId,
    spec::{Mount, MountKind, NetworkMode, NetworkSpec, VolumeSpec},
};
use fizz_node::{Failure, Launch};
use fizz_runtime::{CreateContainer, MountedFile, ResolvedNetwork, anonymous_mounts};
use serde_json::Value;

use super::{failure::permanent_failure, traefik};

/// The request to create a container. Its `slot` is the replica number, and its `template_hash` identifies the version
/// of the service's definition.
pub(super) fn container_request(
    node: NodeId,
    launch: &Launch,
    files: Vec<MountedFile>,
) -> Result<CreateContainer, Failure> {
    let mut volumes = BTreeMap::new();
    for mount in &launch.spec.mounts {
        if let MountKind::Volume { name: Some(key), .. } = &mount.kind {
            volumes.insert(key.clone(), find_volume(launch, key)?.name.clone());
        }
    }
    let mut links: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for (service, name) in &launch.links {
        links.entry(service.clone()).or_default().push(name.clone());
    }
    let mut spec = launch.spec.as_ref().clone();
    traefik::define_default_service(&mut spec.labels, &launch.service);
    Ok(CreateContainer {
        node,
        container: launch.container,
        name: launch.name.clone(),
        project: launch.service.project.clone(),
        service: launch.service.service.clone(),
        slot: launch.slot,
        template_hash: launch.template_hash,
        one_off: launch.one_off,
        spec,
        networks: resolve_networks(launch)?,
        network_namespace: None,
        volumes,
        files,
        service_containers: launch.namespace_owners.iter().cloned().collect(),
        links,
    })
}

/// The container's networks in the order of attachment: by descending priority. Replicas get their service's name as an
/// alias. A container of `fizz run` has it only if its definition lists it.
fn resolve_networks(launch: &Launch) -> Result<Vec<ResolvedNetwork>, Failure> {
    let NetworkMode::Networks(networks) = &launch.spec.network else { return Ok(vec![]) };
    let mut networks: Vec<_> = networks.iter().collect();
    networks.sort_by_key(|(_, attachment)| std::cmp::Reverse(attachment.priority));
    let mut resolved = Vec::new();
    for (key, attachment) in networks {
        let mut attachment = attachment.clone();
        // The decoder's mark for the library's released methods is no option of a driver.
        attachment.set_in_engine(false);
        let service = launch.service.service.to_string();
        if !launch.one_off && !attachment.aliases.contains(&service) {
            attachment.aliases.push(service);
        }
        let name = find_network(launch, key)?.name.clone();
        resolved.push(ResolvedNetwork { name, attachment });
    }
    Ok(resolved)
}

/// A network of the launch's project.
pub(super) fn find_network<'a>(launch: &'a Launch, key: &str) -> Result<&'a NetworkSpec, Failure> {
    let network = launch.project.networks.get(key);
    network.ok_or_else(|| {
        permanent_failure(format!("the network `{key}` is not in the project; deploy it again"))
    })
}

/// A volume of the launch's project.
pub(super) fn find_volume<'a>(launch: &'a Launch, key: &str) -> Result<&'a VolumeSpec, Failure> {
    let volume = launch.project.volumes.get(key);
    volume.ok_or_else(|| {
        permanent_failure(format!("the volume `{key}` is not in the project; deploy it again"))
    })
}

/// Mounts the anonymous volumes of the replaced container in the new one, by name and at the same paths, unless
/// something else is mounted there. `replaced` is the runtime's inspection of the replaced container.
pub(super) fn inherit_volumes(request: &mut CreateContainer, replaced: &Value) {
    for (target, volume) in anonymous_mounts(replaced) {
        inherit_volume(request, &volume, &target);
    }
}

/// Mounts an existing anonymous volume at a path, unless something else is mounted there.
pub(super) fn inherit_volume(request: &mut CreateContainer, volume: &str, target: &str) {
    let existing = request.spec.mounts.iter_mut().find(|mount| mount.target == target);
    match existing.map(|mount| &mut mount.kind) {
        Some(MountKind::Volume { name: name @ None, .. }) => *name = Some(volume.to_owned()),
        Some(_) => return,
        None => request.spec.mounts.push(Mount {
            kind: MountKind::Volume {
                name: Some(volume.to_owned()),
                no_copy: true,
                subpath: None,
                labels: BTreeMap::new(),
            },
            target: target.to_owned(),
            read_only: false,
        }),
    }
    request.volumes.insert(volume.to_owned(), volume.to_owned());
}

#[cfg(test)]
mod tests {
    use fizz_model::{
        ContainerId, ServiceKey, Slot, TemplateHash,
        spec::{ContainerSpec, NetworkAttachment, ProjectFizzSettings, ProjectSpec, PullPolicy},
    };

    use super::*;
    use std::sync::Arc;

    fn launch(spec: ContainerSpec) -> Launch {
        let network = |name: &str| NetworkSpec { name: name.to_owned(), ..NetworkSpec::default() };
        let volume = VolumeSpec { name: "shop_data".to_owned(), ..VolumeSpec::default() };
        let base = fizz_node::BaseLaunch {
            container: ContainerId(7),
            name: "shop-web-1".parse().unwrap(),
            service: ServiceKey {
                project: "shop".parse().unwrap(),
                service: "web".parse().unwrap(),
            },
            slot: Slot(1),
            template_hash: TemplateHash(9),
            one_off: false,
            no_start: false,
            spec: Arc::new(spec),
            project: Arc::new(ProjectSpec {
                name: "shop".parse().unwrap(),
                services: BTreeMap::new(),
                networks: BTreeMap::from([
                    ("back".to_owned(), network("shop_back")),
                    ("front".to_owned(), network("shop_front")),
                ]),
                volumes: BTreeMap::from([("data".to_owned(), volume)]),
                configs: BTreeMap::new(),
                secrets: BTreeMap::new(),
                x_fizz: ProjectFizzSettings::default(),
            }),
            pull: PullPolicy::Missing,
            image: None,
            requires_exact_image: false,
            address: None,
            runtime_id: None,
            replaced_container: None,
            has_temporary_name: false,
            keep_volumes: true,
            namespace_owners: vec![],
            links: vec![
                ("db".parse().unwrap(), "a".to_owned()),
                ("db".parse().unwrap(), "b".to_owned()),
            ],
        };
        Launch { base, extension: Arc::default() }
    }

    fn spec_with_networks(priorities: &[(&str, i64)]) -> ContainerSpec {
        let attachment = |&(key, priority): &(&str, i64)| {
            (key.to_owned(), NetworkAttachment { priority, ..NetworkAttachment::default() })
        };
        let network = NetworkMode::Networks(priorities.iter().map(attachment).collect());
        ContainerSpec { network, ..ContainerSpec::default() }
    }

    fn volume_mount(name: Option<&str>, target: &str) -> Mount {
        let name = name.map(str::to_owned);
        let kind =
            MountKind::Volume { name, no_copy: false, subpath: None, labels: BTreeMap::new() };
        Mount { kind, target: target.to_owned(), read_only: false }
    }

    #[test]
    fn networks_are_attached_by_priority_with_the_services_name_as_alias() {
        let launch = launch(spec_with_networks(&[("back", 1), ("front", 5)]));
        let request = container_request(NodeId(1), &launch, vec![]).unwrap();
        let names: Vec<_> = request.networks.iter().map(|network| network.name.as_str()).collect();
        assert_eq!(names, ["shop_front", "shop_back"]);
        assert!(request.networks.iter().all(|network| network.attachment.aliases == ["web"]));
        assert_eq!(request.links[&"db".parse::<fizz_model::ServiceName>().unwrap()], ["a", "b"]);
    }

    #[test]
    fn a_one_off_container_does_not_have_its_services_name_as_alias() {
        let mut launch = launch(spec_with_networks(&[("back", 0)]));
        launch.base.one_off = true;
        let request = container_request(NodeId(1), &launch, vec![]).unwrap();
        assert!(request.networks[0].attachment.aliases.is_empty());
    }

    #[test]
    fn a_missing_network_is_named_in_the_error() {
        let launch = launch(spec_with_networks(&[("gone", 0)]));
        let failure = container_request(NodeId(1), &launch, vec![]).unwrap_err();
        assert!(failure.reason.contains("`gone`"));
    }

    #[test]
    fn only_anonymous_volumes_are_inherited() {
        let mounts = vec![volume_mount(Some("data"), "/data"), volume_mount(None, "/cache")];
        let launch = launch(ContainerSpec { mounts, ..ContainerSpec::default() });
        let mut request = container_request(NodeId(1), &launch, vec![]).unwrap();
        let cache = "c".repeat(64);
        let image = "d".repeat(32);
        let data = "e".repeat(64);
        let replaced = serde_json::json!({ "Mounts": [
            { "Type": "volume", "Name": cache, "Destination": "/cache" },
            { "Type": "volume", "Name": image, "Destination": "/from-the-image" },
            { "Type": "volume", "Name": data, "Destination": "/data" },
            { "Type": "volume", "Name": "shop_data", "Destination": "/elsewhere" },
            { "Type": "bind", "Source": "/srv", "Destination": "/srv" },
        ]});
        inherit_volumes(&mut request, &replaced);
        let mounts: Vec<_> = request
            .spec
            .mounts
            .iter()
            .map(|mount| {
                let MountKind::Volume { name, .. } = &mount.kind else { panic!("{mount:?}") };
                (mount.target.clone(), name.clone().unwrap())
            })
            .collect();
        let expected = [("/data", "data"), ("/cache", &cache), ("/from-the-image", &image)];
        assert_eq!(mounts, expected.map(|(target, name)| (target.to_owned(), name.to_owned())));
        assert_eq!(request.volumes[&cache], cache);
    }
}
