//! Warns about settings that only work on a single machine, and not on all nodes of a cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::similar_count_note;
use crate::{
    host_paths::{is_below, may_have_data, paths_overlap},
    lexical,
    problem::Problems,
    tree::{Node, Path as TreePath, PathRef, Position, Scalar, ScalarKind, Value},
};

/// The file names of the sockets of container runtimes.
const SOCKETS: [&str; 3] = ["containerd.sock", "docker.sock", "podman.sock"];

/// Paths that every machine has its own copy of. Unlike other system paths, they pin a service that writes to them to
/// its node.
const READ_ONLY_SYSTEM_TREES: [&str; 4] =
    ["/etc/os-release", "/etc/ssl/certs", "/usr/lib64", "/usr/sbin"];

/// The maximum number of paths that a warning names for each reason.
const NAMED_PATHS_MAX: usize = 8;

const OUTSIDE_REASON: &str = "paths outside the project directory are not copied";

/// Warns about bind mounts of project files that containers only read and that are not sent with the deployment.
/// `unsent_reason` returns why a path is not sent. Such a service runs only on the nodes that have the files. One
/// warning covers all mounts, and names each path with its reason. A service that also writes to the project's directory
/// is pinned to its node, and finds the files. Paths outside that directory are never sent.
pub fn check_project_files(
    root: &Node,
    folder: &Path,
    unsent_reason: &dyn Fn(&str) -> Option<&'static str>,
    problems: &mut Problems,
) {
    let mut mounts: Vec<(Position, TreePath)> = vec![];
    let mut paths_by_reason: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let pinning_paths = written_data_paths(root);
    for_each_service(root, |service, service_path| {
        let placement = service.get("deploy").and_then(|deploy| deploy.get("placement"));
        let constraints = placement.and_then(|placement| placement.get("constraints")?.as_list());
        let is_pinned = constraints.is_some_and(|constraint| !constraint.is_empty());
        let volumes = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
        let project_mounts = volumes.iter().enumerate().filter_map(|(index, volume)| {
            let source = bind_source(volume)?;
            let path = source.as_text().filter(|path| Path::new(path).starts_with(folder))?;
            Some((index, source.position, path, is_read_only(volume)))
        });
        let (read, written): (Vec<_>, Vec<_>) =
            project_mounts.partition(|(_, _, _, read_only)| *read_only);
        if is_pinned || !written.is_empty() && !is_global(service) {
            return;
        }
        for (index, position, path, _) in read {
            let Some(reason) = unsent_reason(path) else { continue };
            paths_by_reason.entry(reason).or_default().insert(path.to_owned());
            mounts.push((position, source_path(service_path, index)));
        }
        for mount in unpinned_outside_mounts(service, folder, &pinning_paths) {
            mounts.push((mount.position, source_path(service_path, mount.index)));
            paths_by_reason.entry(OUTSIDE_REASON).or_default().insert(mount.path);
        }
    });
    let reasons: Vec<String> = paths_by_reason
        .into_iter()
        .map(|(reason, paths)| format!("{reason} ({})", name_paths(paths)))
        .collect();
    let reasons = reasons.join("; ");
    warn_once(mounts, problems, |others| {
        format!(
            "is a path on the node that runs the service, and is not sent with the deployment{others}: {reasons}. \
             The service runs only on the nodes that have these files, so copy them to all nodes that should run it"
        )
    });
}

fn name_paths(paths: BTreeSet<String>) -> String {
    let unnamed_count = paths.len().saturating_sub(NAMED_PATHS_MAX);
    let mut named: Vec<String> = paths.into_iter().take(NAMED_PATHS_MAX).collect();
    if unnamed_count > 0 {
        named.push(format!("and {unnamed_count} more"));
    }
    named.join(", ")
}

/// A bind mount of a path that may have data.
struct DataMount {
    /// The index among the service's `volumes`.
    index: usize,
    position: Position,
    /// The normalized path on the host.
    path: String,
    read_only: bool,
}

/// The bind mounts of a service that may have data. A global service has none, as it has its own data on each node.
fn data_mounts(service: &Node) -> Vec<DataMount> {
    if is_global(service) {
        return vec![];
    }
    let volumes = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
    let mounts = volumes.iter().enumerate().filter_map(|(index, volume)| {
        let source = bind_source(volume)?;
        let path = lexical::clean(source.as_text()?);
        Some(DataMount { index, position: source.position, path, read_only: is_read_only(volume) })
    });
    mounts.filter(|mount| may_have_data(&mount.path)).collect()
}

/// The `source` of a mount, if it is a bind mount.
fn bind_source(volume: &Node) -> Option<&Node> {
    if has_text(volume, "type", "bind") { volume.get("source") } else { None }
}

/// The paths that services write to. Each pins all services that mount it to one node.
fn written_data_paths(root: &Node) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for_each_service(root, |service, _| {
        let written = data_mounts(service).into_iter().filter(|mount| !mount.read_only);
        paths.extend(written.map(|mount| mount.path));
    });
    paths
}

/// A service's mounts of data outside the project's directory, unless one of `pinning_paths` pins it to a node.
fn unpinned_outside_mounts(
    service: &Node,
    folder: &Path,
    pinning_paths: &BTreeSet<String>,
) -> Vec<DataMount> {
    let mut mounts = data_mounts(service);
    if mounts
        .iter()
        .any(|mount| pinning_paths.iter().any(|pinning| paths_overlap(pinning, &mount.path)))
    {
        return vec![];
    }
    mounts.retain(|mount| {
        let is_system_path = READ_ONLY_SYSTEM_TREES.iter().any(|tree| is_below(&mount.path, tree));
        !is_system_path && !Path::new(&mount.path).starts_with(folder)
    });
    mounts
}

/// Warns about services that mount the container runtime's socket, as they only see the containers of their own node.
/// Global services are excepted: they run on each node for this purpose. One warning covers all services.
pub fn check_engine_socket(root: &Node, problems: &mut Problems) {
    let mut mounts: Vec<(Position, TreePath)> = vec![];
    for_each_service(root, |service, service_path| {
        let volumes = service.get("volumes").and_then(Node::as_list).unwrap_or_default();
        let socket = volumes.iter().enumerate().find_map(|(index, volume)| {
            let source = bind_source(volume)?;
            let name = Path::new(source.as_text()?).file_name()?.to_str()?;
            SOCKETS.contains(&name).then_some((index, source.position))
        });
        if !is_global(service)
            && let Some((index, position)) = socket
        {
            mounts.push((position, source_path(service_path, index)));
        }
    });
    warn_once(mounts, problems, |others| {
        format!(
            "is the container engine's socket, which shows only one node's containers{others}. Run per-node services, \
             such as a log collector, with `deploy.mode: global`. A proxy finds only the containers on its node that \
             share an `external` network with it; give it fixed upstream names, such as `http://web:80`, or remove it: \
             Fizz reads Traefik, Caddy and nginx-proxy labels itself"
        )
    });
}

/// Warns about services that use their host by `host-gateway` or `network_mode: host`, unless they choose their nodes.
pub fn check_host_access(root: &Node, problems: &mut Problems) {
    let mut gateways: Vec<(Position, TreePath)> = vec![];
    let mut host_networks: Vec<(Position, TreePath)> = vec![];
    for_each_service(root, |service, service_path| {
        let constraints =
            service.get("deploy").and_then(|it| it.get("placement")?.get("constraints"));
        let placement = service.get("x-fizz").and_then(|it| it.get("placement"));
        if is_global(service) || constraints.is_some() || placement.is_some() {
            return;
        }
        let hosts = service.get("extra_hosts").and_then(Node::as_list).unwrap_or_default();
        let gateway =
            hosts.iter().find(|host| host.as_text().is_some_and(|it| it.ends_with("host-gateway")));
        if let Some(gateway) = gateway {
            gateways.push((gateway.position, (&service_path.key("extra_hosts")).into()));
        }
        if let Some(mode) = service.get("network_mode").filter(|it| it.as_text() == Some("host")) {
            host_networks.push((mode.position, (&service_path.key("network_mode")).into()));
        }
    });
    warn_once(host_networks, problems, |others| {
        format!(
            "is `host`, so the service listens only on the node that it runs on{others}. If clients connect to a certain \
             node, select that node in `x-fizz.placement`"
        )
    });
    warn_once(gateways, problems, |others| {
        format!(
            "has `host-gateway`, which means the node that a replica runs on{others}. If only one node has the program \
             that the service connects to, select that node in `x-fizz.placement`"
        )
    });
}

/// Adds one warning at the first of these positions. The message contains the number of the others.
fn warn_once(
    paths: Vec<(Position, TreePath)>,
    problems: &mut Problems,
    message: impl FnOnce(&str) -> String,
) {
    let others = similar_count_note(paths.len().saturating_sub(1));
    if let Some((position, path)) = paths.into_iter().next() {
        problems.warn(position, path, message(&others));
    }
}

/// The path of the source of a mount.
fn source_path(service: &PathRef<'_>, index: usize) -> TreePath {
    (&service.key("volumes").index(index).key("source")).into()
}

fn is_global(service: &Node) -> bool {
    let mode = service.get("deploy").and_then(|node| node.get("mode"));
    mode.and_then(Node::as_text).is_some_and(|mode| mode.starts_with("global"))
}

fn is_read_only(mount: &Node) -> bool {
    let read_only = mount.get("read_only").map(|node| &node.value);
    matches!(read_only, Some(Value::Scalar(Scalar { kind: ScalarKind::Bool(true), .. })))
}

fn has_text(node: &Node, key: &str, text: &str) -> bool {
    node.get(key).and_then(Node::as_text) == Some(text)
}

fn for_each_service(root: &Node, mut visit: impl FnMut(&Node, &PathRef<'_>)) {
    let services = root.get("services").and_then(Node::as_map).into_iter().flatten();
    let root_path = PathRef::default();
    let services_path = root_path.key("services");
    for (name, entry) in services {
        visit(&entry.node, &services_path.key(name));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::json::to_tree;

    fn paths(problems: &Problems) -> Vec<String> {
        assert!(!problems.has_errors());
        problems.sorted().iter().map(|problem| problem.path.to_string()).collect()
    }

    #[test]
    fn mounts_of_project_files_are_reported_unless_the_service_is_pinned() {
        let mount = |source: &str, read_only: bool| json!({"type": "bind", "source": source, "target": "/data", "read_only": read_only});
        let volumes = json!([
            mount("/etc/localtime", true),
            mount("/srv/data", false),
            mount("/srv/shop/small.conf", true),
            mount("/srv/shop/html", true),
            mount("/srv/shop/conf", true),
            mount("/srv/shopping", true),
        ]);
        let pinned = json!({"placement": {"constraints": ["node.hostname == a"]}});
        let root = json!({"services": {
            "web": {"volumes": volumes},
            "db": {"volumes": volumes, "deploy": pinned},
            "app": {"volumes": [mount("/srv/shop/data", false), mount("/srv/shop/html", true)]},
            "cache": {"volumes": [{"type": "volume", "source": "data", "target": "/data"}]},
        }});
        let mut problems = Problems::default();
        let unsent_reason =
            |text: &str| (text != "/srv/shop/small.conf").then_some("it is too large");
        check_project_files(&to_tree(&root), Path::new("/srv/shop"), &unsent_reason, &mut problems);
        assert_eq!(paths(&problems), ["services.web.volumes[3].source"]);
        let expected = "(and 1 more like it): it is too large (/srv/shop/conf, /srv/shop/html).";
        assert!(problems.to_string().contains(expected), "{problems}");
    }

    #[test]
    fn each_path_that_is_not_sent_is_named_with_its_own_reason() {
        let mount = |source: &str| json!({"type": "bind", "source": source, "target": "/data", "read_only": true});
        let root = json!({"services": {
            "db": {"volumes": [mount("/srv/schema")]},
            "web": {"volumes": [mount("/srv/shop/html"), mount("/srv/shop/tls.key")]},
        }});
        let mut problems = Problems::default();
        let unsent_reason = |path: &str| match path {
            "/srv/shop/html" => Some("it is too large"),
            _ => Some("it is private"),
        };
        check_project_files(&to_tree(&root), Path::new("/srv/shop"), &unsent_reason, &mut problems);
        for expected in [
            "it is private (/srv/shop/tls.key)",
            "it is too large (/srv/shop/html)",
            "are not copied (/srv/schema)",
        ] {
            assert!(problems.to_string().contains(expected), "{problems}");
        }
    }

    #[test]
    fn read_only_data_outside_the_project_is_named_unless_the_service_is_tied() {
        let mount = |source: &str, read_only: bool| json!({"type": "bind", "source": source, "target": "/data", "read_only": read_only});
        let read = [
            "/etc/localtime",
            "/var/run/docker.sock",
            "/etc/ssl/certs",
            "/srv/media",
            "/mnt//books/",
        ];
        let root = json!({"services": {
            "agent": {"volumes": [mount("/var/log", true)], "deploy": {"mode": "global"}},
            "backup": {"volumes": [mount("/srv/db/dumps", true)]},
            "db": {"volumes": [mount("/srv/db", false), mount("/srv/seed", true)]},
            "web": {"volumes": read.map(|source| mount(source, true))},
        }});
        let mut problems = Problems::default();
        check_project_files(&to_tree(&root), Path::new("/srv/shop"), &|_| None, &mut problems);
        assert_eq!(paths(&problems), ["services.web.volumes[3].source"]);
        let expected = "(and 1 more like it): paths outside the project directory are not copied (/mnt/books, /srv/media).";
        assert!(problems.to_string().contains(expected), "{problems}");
    }

    #[test]
    fn a_mounted_runtime_socket_is_reported_once_except_for_global_services() {
        let volumes = json!([{"type": "bind", "source": "/var/run/docker.sock", "target": "/s"}]);
        let root = json!({"services": {
            "agent": {"volumes": volumes, "deploy": {"mode": "global"}},
            "proxy": {"volumes": volumes},
            "updater": {"volumes": volumes},
        }});
        let mut problems = Problems::default();
        check_engine_socket(&to_tree(&root), &mut problems);
        assert_eq!(paths(&problems), ["services.proxy.volumes[0].source"]);
        assert!(problems.to_string().contains("(and 1 more like it)"), "{problems}");
    }
}
