//! Decodes `x-fizz.export` of a service and `x-fizz.import` of a project, which share services between clusters.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{
    NeighbourName, ServiceKey, ServiceName,
    federation::{HERE, ImportSource, NEIGHBOURS_MAX, PORTS_MAX},
    spec::{ContainerSpec, ExportSpec, ImportSpec, PullPolicy, ServiceFizzSettings, ServiceSpec},
};

use super::{http, keys::mapping_with_keys};
use crate::{
    decode::{
        cursor::Cursor,
        declared_names::{DeclaredNames, parse_service},
        deploy,
    },
    tree::Node,
};

/// Decodes `x-fizz.export` of a service.
pub(super) fn export(service: &Cursor<'_>) -> Option<ExportSpec> {
    let settings = service.key("x-fizz");
    let cursor = mapping_with_keys(&settings.key("export"), &["ports", "to"]);
    cursor.node()?.as_map()?;
    if let Some(reason) = service.node().and_then(http::values::unroutable_reason) {
        cursor.error(format!("{reason}; remove the export"));
    } else if service.key("network_mode").text() == Some("host") {
        cursor.error(
            "gateways can't reach a container with `network_mode: host`; remove one of the two",
        );
    }
    let to = cursor.key("to");
    let ports = cursor.key("ports");
    let to =
        required_items(&to, "the neighbours that may connect, as in `[paris]`", NEIGHBOURS_MAX);
    let ports = required_items(&ports, "the TCP ports of the container, as in `[5432]`", PORTS_MAX);
    Some(ExportSpec {
        to: to.iter().filter_map(neighbour).collect(),
        ports: ports.iter().filter_map(port).collect(),
    })
}

fn neighbour(item: &Cursor<'_>) -> Option<NeighbourName> {
    match item.name()? {
        ImportSource::Neighbour(name) => Some(name),
        ImportSource::Here => {
            item.error(format!("`{HERE}` is this cluster, which needs no export; remove it"));
            None
        }
    }
}

/// Decodes `x-fizz.import` of a project.
pub(super) fn imports(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
) -> BTreeMap<ServiceName, ImportSpec> {
    let mut imports = BTreeMap::new();
    for (key, cursor) in cursor.entries() {
        let Some(name) = parse_service(key, &cursor) else { continue };
        if names.is_name_of_service(key) {
            cursor.error(format!(
                "a service of this project is named `{key}`, too; rename the import, and list `{HERE}` in its `from` to use \
                 that service"
            ));
        }
        if let Some(spec) = import(&cursor, name.clone(), names) {
            imports.insert(name, spec);
        }
    }
    imports
}

fn import(cursor: &Cursor<'_>, name: ServiceName, names: &DeclaredNames<'_>) -> Option<ImportSpec> {
    let cursor = mapping_with_keys(cursor, &["from", "http", "networks", "service"]);
    let service = cursor.key("service");
    let sources = cursor.key("from");
    if service.string().is_none() {
        service.error("is missing; name the exported service as `PROJECT/SERVICE`");
    }
    let service = service.parse("a service in the form `PROJECT/SERVICE`", |text| {
        let (project, service) = text.split_once('/')?;
        Some(ServiceKey { project: project.parse().ok()?, service: service.parse().ok()? })
    });
    let mut from = vec![];
    let example = "the clusters in the order of preference, as in `[here, rome]`";
    for item in required_items(&sources, example, NEIGHBOURS_MAX + 1) {
        match item.name::<ImportSource>() {
            Some(source) if from.contains(&source) => {
                item.error(format!("`{source}` is listed twice; keep one of the two"));
            }
            source => from.extend(source),
        }
    }
    let http = http::routes_of_import(&cursor.key("http"), &|it| names.service(it.text()?, it));
    let networks = networks(&cursor, names, !http.is_empty());
    let stand_in = ServiceSpec {
        name,
        container_name: None,
        depends_on: BTreeMap::new(),
        deploy: deploy::decode(&cursor),
        pull: PullPolicy::Never,
        has_build: false,
        attach: false,
        container: ContainerSpec::default(),
        x_fizz: ServiceFizzSettings { http, ..ServiceFizzSettings::default() },
        init_containers: vec![],
    };
    Some(ImportSpec { service: service?, from, networks, stand_in: Arc::new(stand_in) })
}

fn networks(import: &Cursor<'_>, names: &DeclaredNames<'_>, has_routes: bool) -> BTreeSet<String> {
    let cursor = import.key("networks");
    if !cursor.is_set() {
        if !has_routes && !names.is_declared("networks", "default") {
            import
                .warn("no service is on the default network, so none can reach it; set `networks`");
        }
        return ["default".to_owned()].into();
    }
    let mut keys = BTreeSet::new();
    for item in cursor.items() {
        let Some(key) = item.text() else { continue };
        if key != "default" {
            names.check_declared("networks", key, &item);
        }
        keys.insert(key.to_owned());
    }
    keys
}

/// The imports of a project, before they are decoded.
pub(crate) fn import_nodes(root: &Node) -> impl Iterator<Item = &Node> {
    let imports = root.get("x-fizz").and_then(|settings| settings.get("import")?.as_map());
    imports.into_iter().flatten().map(|(_, entry)| &entry.node)
}

/// The items of a list that must have some. `content` describes them.
fn required_items<'a>(cursor: &'a Cursor<'_>, content: &str, count_max: usize) -> Vec<Cursor<'a>> {
    let items = cursor.items();
    if cursor.node().is_none_or(|node| node.as_list().is_some_and(<[Node]>::is_empty)) {
        cursor.error(format!("is missing or empty; list {content}"));
    } else if count_max < items.len() {
        cursor.error(format!("has {} entries, but the limit is {count_max}", items.len()));
    }
    for item in items.iter().filter(|item| item.node().is_none_or(|it| it.as_text() == Some(""))) {
        item.error("is empty; remove it, or set the variable that it comes from");
    }
    items
}

fn port(item: &Cursor<'_>) -> Option<u16> {
    item.parse("a TCP port from 1 to 65535", |text| {
        text.strip_suffix("/tcp").unwrap_or(text).parse().ok().filter(|port| *port != 0)
    })
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::ProjectSpec;
    use serde_json::{Value, json};

    use crate::{decode, json::to_tree, problem::Problems};

    fn decode(export: Value, imports: Value) -> Result<ProjectSpec, String> {
        let services = json!({"web": {"image": "app", "x-fizz": {"export": export}}});
        let root = json!({"name": "p", "services": services, "x-fizz": {"import": imports}});
        let mut problems = Problems::default();
        decode::project(&to_tree(&root), &mut problems).ok_or_else(|| problems.to_string())
    }

    #[test]
    fn exports_and_imports_are_read() {
        let import = json!({"service": "shop/db", "from": ["rome", "here"], "http": {"host": "a.test", "port": 80}});
        let project =
            decode(json!({"to": ["paris"], "ports": [80, "443/tcp"]}), json!({"db": import}))
                .unwrap();
        let export = project.services.values().find_map(|it| it.x_fizz.export.clone()).unwrap();
        assert_eq!(export.ports, [80, 443].into());
        let import = project.x_fizz.imports.values().next().unwrap();
        assert_eq!(import.from, ["rome", "here"].map(|it| it.parse().unwrap()));
        assert_eq!(
            (&import.networks, import.stand_in.x_fizz.http.len()),
            (&["default".to_owned()].into(), 1)
        );
    }

    #[test]
    fn mistakes_are_explained() {
        for (export, expected) in [
            (json!({"ports": [80]}), "list the neighbours"),
            (json!({"to": ["paris"], "ports": []}), "list the TCP ports"),
            (json!({"to": ["paris"], "ports": ["53/udp"]}), "a TCP port from 1"),
            (json!({"to": ["here"], "ports": [80]}), "needs no export"),
            (json!({"to": [""], "ports": [80]}), "is empty"),
        ] {
            let error = decode(export, json!({})).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        for (imports, expected) in [
            (json!({"db": {"service": "db", "from": ["rome"]}}), "PROJECT/SERVICE"),
            (json!({"db": {"service": "a/b"}}), "list the clusters"),
            (json!({"db": {"service": "a/b", "from": ["rome", "rome"]}}), "listed twice"),
            (
                json!({"db": {"service": "a/b", "from": ["rome"], "http": ["a.test"]}}),
                "specifies no port",
            ),
            (json!({"db": {"service": "a/b", "from": ["rome"], "networks": ["back"]}}), "back"),
            (json!({"web": {"service": "a/b", "from": ["rome"]}}), "rename the import"),
        ] {
            let error = decode(json!({"to": ["paris"], "ports": [80]}), imports).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
