//! Checks a service, and its references to the rest of the project.

use std::{collections::BTreeMap, net::IpAddr};

use super::{Service, project::ProjectNames, value_at};
use crate::{
    select, suggest,
    tree::{Node, Path},
};

/// Keys of a service with the keys under `deploy` that mean the same.
const EQUIVALENT_KEYS: [(&str, [&str; 3], &str); 4] = [
    ("cpus", ["resources", "limits", "cpus"], "deploy.resources.limits.cpus"),
    ("mem_limit", ["resources", "limits", "memory"], "deploy.resources.limits.memory"),
    (
        "mem_reservation",
        ["resources", "reservations", "memory"],
        "deploy.resources.reservations.memory",
    ),
    ("pids_limit", ["resources", "limits", "pids"], "deploy.resources.limits.pids"),
];

impl<'a> Service<'a> {
    /// Checks that need only the service itself.
    pub(super) fn check_values(&mut self) {
        self.check_ports();
        self.check_mount_targets();
        self.check_device_requests();
        self.check_watch_paths();
    }

    /// Checks that an active service (one that the profiles enable) is complete, and that its references resolve.
    pub(super) fn check_references(&mut self, project: &ProjectNames<'a>) {
        self.check_image();
        self.check_build(project);
        self.check_network_mode();
        self.check_healthcheck();
        self.check_dependencies(project);
        self.check_shared_network(project);
        self.check_resources(project);
        self.check_equivalent_keys();
        self.check_scale();
        self.check_watch_targets();
        self.check_duplicate_mounts();
    }

    fn check_ports(&mut self) {
        for (index, port) in self.list("ports").iter().enumerate() {
            let ports = self.path.key("ports");
            let path = ports.index(index);
            if port.as_map().is_none() {
                continue;
            }
            if matches!(port.get("target").map(Node::as_text), None | Some(Some("0"))) {
                let message = "this port needs a non-zero `target`, the port in the container";
                self.problems.error(port.position, &path, message);
            }
            let ip = port.get("host_ip").filter(|node| {
                node.as_text()
                    .is_some_and(|text| !text.is_empty() && text.parse::<IpAddr>().is_err())
            });
            if let Some(ip) = ip {
                let message =
                    format!("{:?} is not an IP address", ip.as_text().unwrap_or_default());
                self.problems.error(ip.position, &path.key("host_ip"), message);
            }
        }
    }

    fn check_mount_targets(&mut self) {
        for key in ["volumes", "devices"] {
            for (index, mount) in self.list(key).iter().enumerate() {
                if mount.as_map().is_some() && mount.get("target").is_none() {
                    let message = "missing `target`, the path in the container";
                    self.problems.error(mount.position, &self.path.key(key).index(index), message);
                }
            }
        }
    }

    fn check_device_requests(&mut self) {
        let deploy = self.path.key("deploy");
        let resources = deploy.key("resources");
        let reservations = resources.key("reservations");
        let reserved = self
            .get("deploy")
            .and_then(|node| value_at(node, &["resources", "reservations", "devices"]));
        for (list, path) in
            [(reserved, reservations.key("devices")), (self.get("gpus"), self.path.key("gpus"))]
        {
            let list = list.and_then(Node::as_list).unwrap_or_default();
            for (index, device) in list.iter().enumerate() {
                if device.get("count").is_some() && device.get("device_ids").is_some() {
                    let message = "`count` and `device_ids` are mutually exclusive; keep one";
                    self.problems.error(device.position, &path.index(index), message);
                }
            }
        }
    }

    fn watches(&self) -> impl Iterator<Item = (usize, &'a Node)> + use<'a> {
        let list = self.get("develop").and_then(|node| node.get("watch")?.as_list());
        list.unwrap_or_default().iter().enumerate()
    }

    fn check_watch_paths(&mut self) {
        let develop = self.path.key("develop");
        let list = develop.key("watch");
        for (index, watch) in self.watches() {
            if let Some(empty_path) = watch.get("path").filter(|node| node.as_text() == Some("")) {
                let path = list.index(index);
                self.problems.error(
                    empty_path.position,
                    &path.key("path"),
                    "the path to watch is blank",
                );
            }
        }
    }

    fn check_image(&mut self) {
        let has_image = self.text("image").is_some_and(|text| !text.is_empty());
        // A service whose `extends` failed already has an error, and might have inherited its image.
        let alternatives = ["build", "provider", "extends"];
        if !has_image && alternatives.iter().all(|key| self.get(key).is_none()) {
            let message =
                format!("the service {:?} has neither an `image` nor a `build`", self.name);
            self.problems.error(self.position, self.path, message);
        }
    }

    fn check_build(&mut self, project: &ProjectNames<'_>) {
        let Some(build) = self.get("build") else { return };
        let path = self.path.key("build");
        let non_empty =
            |key| build.get(key).filter(|node| node.as_text().is_some_and(|text| !text.is_empty()));
        if let (Some(_), Some(inline)) = (non_empty("dockerfile"), non_empty("dockerfile_inline")) {
            let message = "`dockerfile` and `dockerfile_inline` are mutually exclusive; keep one";
            self.problems.error(inline.position, &path, message);
        }
        let contexts = build.get("additional_contexts").and_then(Node::as_map);
        for (name, entry) in contexts.into_iter().flatten() {
            let Some(other) = entry.node.as_text().and_then(|text| text.strip_prefix("service:"))
            else {
                continue;
            };
            let message = match project.services.get(other) {
                Some(service) if service.get("build").is_some() => continue,
                Some(_) => {
                    format!("the service {other:?} has no `build` to use as a context")
                }
                None => format!("there is no service {other:?}{}", project.did_you_mean(other)),
            };
            let contexts = path.key("additional_contexts");
            self.problems.error(entry.node.position, &contexts.key(name), message);
        }
        let platforms = build.get("platforms").and_then(Node::as_list).unwrap_or_default();
        let Some(platform) = self.text("platform").filter(|text| !text.is_empty()) else { return };
        if !platforms.is_empty() && !platforms.iter().any(|item| item.as_text() == Some(platform)) {
            let message =
                format!("`build.platforms` must include the service's platform {platform:?}");
            self.problems.error(build.position, &path.key("platforms"), message);
        }
    }

    fn check_network_mode(&mut self) {
        let has_networks =
            self.get("networks").and_then(Node::as_map).is_some_and(|map| !map.is_empty());
        if has_networks && self.text("network_mode").is_some_and(|text| !text.is_empty()) {
            self.error(
                "network_mode",
                "`network_mode` and `networks` are mutually exclusive; keep one",
            );
        }
    }

    fn check_healthcheck(&mut self) {
        let test = self.get("healthcheck").and_then(|node| node.get("test"));
        let Some(first) = test.and_then(|node| node.as_list()?.first()) else { return };
        if !matches!(first.as_text(), Some("CMD" | "CMD-SHELL" | "NONE")) {
            let message = "a test in list form must begin with CMD, CMD-SHELL or NONE";
            self.problems.error(first.position, &self.path.key("healthcheck").key("test"), message);
        }
    }

    fn check_dependencies(&mut self, project: &ProjectNames<'_>) {
        let depends_on = self.get("depends_on").and_then(Node::as_map);
        for (name, entry) in depends_on.into_iter().flatten() {
            if project.active_services.contains(name) {
                continue;
            }
            let required = entry.node.get("required").and_then(Node::as_text) != Some("false");
            let message = match project.services.get(name.as_str()) {
                Some(_) if !required => continue,
                Some(inactive) => {
                    format!("depends on {name:?}, which is disabled; {}", profile_hint(inactive))
                }
                None => {
                    let suggestion = project.did_you_mean(name);
                    format!("depends on {name:?}, but there is no such service{suggestion}")
                }
            };
            self.problems.error(
                entry.key_position,
                &self.path.key("depends_on").key(name),
                message,
            );
        }
    }

    fn check_shared_network(&mut self, project: &ProjectNames<'_>) {
        let Some(other) = self.text("network_mode").and_then(|text| text.strip_prefix("service:"))
        else {
            return;
        };
        if !project.active_services.contains(other) && !self.depends_on(other) {
            self.error(
                "network_mode",
                format!(
                    "there is no service {other:?} to share a network with{}",
                    project.did_you_mean(other)
                ),
            );
        }
    }

    fn depends_on(&self, other: &str) -> bool {
        self.get("depends_on").and_then(|node| node.get(other)).is_some()
    }

    fn check_resources(&mut self, project: &ProjectNames<'_>) {
        for select::ResourceReference { section, name, position } in
            select::resource_references(self.map)
        {
            if project.resources.get(section).is_some_and(|names| names.contains(name.as_str())) {
                continue;
            }
            let kind = section.trim_end_matches('s');
            let known = project.resources.get(section).into_iter().flatten().copied();
            let message = format!(
                "uses the {kind} {name:?}, which is not declared in the top-level `{section}`{}",
                suggest::did_you_mean(&name, known)
            );
            self.problems.error(position, &self.path.key(section), message);
        }
    }

    fn check_equivalent_keys(&mut self) {
        let Some(deploy) = self.get("deploy") else { return };
        for (key, keys, name) in EQUIVALENT_KEYS {
            let number = |node: Option<&Node>| {
                node.and_then(Node::as_text)
                    .and_then(|text| text.parse::<f64>().ok())
                    .unwrap_or(0.0)
            };
            let value = number(self.get(key));
            // A missing value counts as 0 if the mapping above it exists.
            if value != 0.0
                && value_at(deploy, &keys[..2]).is_some()
                && number(value_at(deploy, &keys)) != value
            {
                self.error(key, format!("`{key}` and `{name}` have different values; keep one"));
            }
        }
    }

    fn check_scale(&mut self) {
        let count = |node: Option<&Node>| node.and_then(Node::as_text)?.parse::<i64>().ok();
        let scale = count(self.get("scale"));
        let replicas = count(self.get("deploy").and_then(|node| node.get("replicas")));
        if scale.is_some() && replicas.is_some() && scale != replicas {
            self.error("scale", "`scale` and `deploy.replicas` have different values; keep one");
        }
        let key = if scale.is_some() { "scale" } else { "deploy" };
        let Some(count) = scale.or(replicas) else { return };
        if count < 0 {
            let name = if key == "scale" { "scale" } else { "deploy.replicas" };
            self.error(key, format!("`{name}` is {count}, but must be at least 0"));
        }
        if count > 1 && self.text("container_name").is_some_and(|text| !text.is_empty()) {
            let message = format!("{count} containers cannot share one container_name; remove it");
            self.error("container_name", message);
        }
    }

    fn check_watch_targets(&mut self) {
        let develop = self.path.key("develop");
        let list = develop.key("watch");
        for (index, watch) in self.watches() {
            let action = watch.get("action").and_then(Node::as_text);
            let target = watch.get("target").and_then(Node::as_text).unwrap_or_default();
            if target.is_empty() && !matches!(action, Some("rebuild" | "restart") | None) {
                let message = "this action copies files, so it needs a `target` in the container";
                self.problems.error(watch.position, &list.index(index), message);
            }
        }
    }

    fn check_duplicate_mounts(&mut self) {
        let mut mounted: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
        let tmpfs = self.list("tmpfs").iter().enumerate().filter_map(|(index, item)| {
            let text = item.as_text()?;
            Some((text.split_once(':').map_or(text, |(target, _)| target), "tmpfs", index, item))
        });
        let volumes = self.list("volumes").iter().enumerate().filter_map(|(index, item)| {
            Some((item.get("target")?.as_text()?, "volumes", index, item))
        });
        for (target, key, index, item) in tmpfs.chain(volumes) {
            let Some((first_key, first_index)) = mounted.get(target) else {
                mounted.insert(target, (key, index));
                continue;
            };
            let first_path = Path::from(&self.path.key(first_key).index(*first_index));
            let message = format!("{target:?} is already mounted by {first_path}");
            self.problems.error(item.position, &self.path.key(key).index(index), message);
        }
    }
}

/// The advice for a dependency on an inactive service.
fn profile_hint(service: &Node) -> String {
    let list = service.get("profiles").and_then(Node::as_list).unwrap_or_default();
    let names: Vec<&str> = list.iter().filter_map(Node::as_text).collect();
    format!("enable one of its profiles: {}", names.join(", "))
}
