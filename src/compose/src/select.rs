//! Selects the services of a project: those with an active profile, or the requested ones with their dependencies. The
//! other services are removed from the model, and so are resources that no remaining service uses.
//!
//! The model must be normalised. Follows `docker compose`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    problem::Problems,
    suggest,
    tree::{Map, Node, Path, Position},
    tree_query,
    x_fizz::{backup, error_page, federation::import_nodes, http},
};

/// The criteria that select services.
#[derive(Clone, Debug, Default)]
pub struct ServiceSelection {
    /// The active profiles; `*` means all.
    pub profiles: Vec<String>,
    /// The names of the requested services. If empty, all services with an active profile.
    pub services: Vec<String>,
    /// Whether to keep resources that no service uses.
    pub all_resources: bool,
}

impl ServiceSelection {
    /// Warns about active profiles that no service has.
    pub(super) fn check_profiles(&self, root: &Node, problems: &mut Problems) {
        let services = tree_query::section(root, "services");
        let known: BTreeSet<&str> =
            services.flat_map(|(_, service)| profiles_of(service)).collect();
        for name in self.profiles.iter().filter(|profile| {
            !["", "*"].contains(&profile.as_str()) && !known.contains(profile.as_str())
        }) {
            let suggestion = suggest::did_you_mean(name, known.iter().copied());
            let message = format!("no service has the profile {name:?}{suggestion}");
            problems.warn(Position::default(), Path::default(), message);
        }
    }

    /// The services with an active profile, or without profiles. Requested names do not matter.
    #[must_use]
    pub fn by_profile(&self, root: &Node) -> BTreeSet<String> {
        services_with_profiles(root, &self.profiles)
    }

    /// Removes the services that are not selected, and by default the resources that no selected service uses.
    pub fn apply(&self, root: &mut Node, selected: &BTreeSet<String>) {
        let services = root.as_map_mut().and_then(|map| map.get_mut("services"));
        if let Some(services) = services.and_then(|service| service.node.as_map_mut()) {
            services.retain(|name, _| selected.contains(name));
        }
        if !self.services.is_empty() {
            drop_dependencies(root, selected);
        }
        if !self.all_resources {
            drop_unused(root);
        }
    }

    /// The names of the selected services.
    pub fn selected_services(&self, root: &Node, problems: &mut Problems) -> BTreeSet<String> {
        if self.services.is_empty() {
            return self.by_profile(root);
        }
        // A requested service activates its profiles.
        let mut profiles = self.profiles.clone();
        let active = self.by_profile(root);
        for (name, service) in tree_query::section(root, "services") {
            if self.services.iter().any(|service| service == name) && !active.contains(name) {
                profiles.extend(profiles_of(service).map(str::to_owned));
            }
        }
        let active = services_with_profiles(root, &profiles);
        with_dependencies(root, &self.services, &active, problems)
    }
}

fn services_with_profiles(root: &Node, profiles: &[String]) -> BTreeSet<String> {
    let active_profiles: BTreeSet<&str> = profiles.iter().map(String::as_str).collect();
    let services = tree_query::section(root, "services");
    services
        .filter(|(_, service)| {
            let mut profiles = profiles_of(service).peekable();
            profiles.peek().is_none()
                || active_profiles.contains("*")
                || profiles.any(|profile| active_profiles.contains(profile))
        })
        .map(|(name, _)| name.to_owned())
        .collect()
}

fn profiles_of(service: &Node) -> impl Iterator<Item = &str> {
    service
        .get("profiles")
        .and_then(Node::as_list)
        .unwrap_or_default()
        .iter()
        .filter_map(Node::as_text)
}

/// The requested services and their direct and indirect dependencies, among them the services that their HTTP routes
/// need.
fn with_dependencies(
    root: &Node,
    requested: &[String],
    active: &BTreeSet<String>,
    problems: &mut Problems,
) -> BTreeSet<String> {
    let services: BTreeMap<&str, &Node> = tree_query::section(root, "services").collect();
    let suggestion = |unknown: &str| suggest::did_you_mean(unknown, services.keys().copied());
    let mut selected = BTreeSet::new();
    let mut pending: Vec<&str> = Vec::new();
    for name in requested {
        if active.contains(name) {
            pending.push(name);
        } else {
            let position = root.position;
            let message = format!("there is no service {name:?}{}", suggestion(name));
            problems.error(position, Path::default().key("services"), message);
        }
    }
    // Imports are part of every deployment of the project.
    let needed = import_nodes(root).flat_map(http::needed_by_routes);
    pending.extend(needed.filter(|service| active.contains(*service)));
    while let Some(name) = pending.pop() {
        if !selected.insert(name.to_owned()) {
            continue;
        }
        let needed =
            services.get(name).into_iter().flat_map(|service| http::needed_services(service));
        pending.extend(needed.filter(|service| active.contains(*service)));
        let dependencies =
            services.get(name).and_then(|service| service.get("depends_on")?.as_map());
        for (dependency, entry) in dependencies.into_iter().flatten() {
            if active.contains(dependency) {
                pending.push(dependency);
            } else if entry.node.get("required").and_then(Node::as_text) != Some("false") {
                let path =
                    Path::default().key("services").key(name).key("depends_on").key(dependency);
                let message = match services.get(dependency.as_str()) {
                    Some(_) => format!("{dependency:?} is disabled; enable one of its profiles"),
                    None => format!("there is no service {dependency:?}{}", suggestion(dependency)),
                };
                problems.error(entry.key_position, &path, message);
            }
        }
    }
    selected
}

/// Removes the dependencies on services that are not selected.
fn drop_dependencies(root: &mut Node, selected: &BTreeSet<String>) {
    tree_query::visit_each(root, "services.*", &mut |service, _| {
        let Some(service) = service.as_map_mut() else { return };
        let Some(dependencies) =
            service.get_mut("depends_on").and_then(|entry| entry.node.as_map_mut())
        else {
            return;
        };
        dependencies.retain(|name, _| selected.contains(name));
        if dependencies.is_empty() {
            service.remove("depends_on");
        }
    });
}

/// Removes networks, volumes, secrets, configs and models that no service uses.
fn drop_unused(root: &mut Node) {
    let mut used: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (_, service) in tree_query::section(root, "services") {
        for resource in service.as_map().map(resource_references).unwrap_or_default() {
            used.entry(resource.section).or_default().insert(resource.name);
        }
        used.entry("configs")
            .or_default()
            .extend(error_page::config_key(service).map(str::to_owned));
    }
    used.entry("secrets").or_default().extend(backup::secret_keys(root).map(str::to_owned));
    let of_imports = import_nodes(root).flat_map(|import| items(import.get("networks")));
    let of_imports = of_imports.filter_map(Node::as_text).map(str::to_owned);
    used.entry("networks").or_default().extend(of_imports);
    let Some(root) = root.as_map_mut() else { return };
    for section in ["networks", "volumes", "secrets", "configs", "models"] {
        let Some(map) = root.get_mut(section).and_then(|entry| entry.node.as_map_mut()) else {
            continue;
        };
        let used = used.remove(section).unwrap_or_default();
        map.retain(|name, _| used.contains(name));
        if map.is_empty() {
            root.remove(section);
        }
    }
}

/// A reference from a service to a resource.
pub(super) struct ResourceReference {
    /// The top-level section of the resource.
    pub(super) section: &'static str,
    /// The resource's name in that section.
    pub(super) name: String,
    /// The position of the reference.
    pub(super) position: Position,
}

/// The references of a service to resources.
pub(super) fn resource_references(service: &Map) -> Vec<ResourceReference> {
    let get = |key: &str| service.get(key).map(|entry| &entry.node);
    let mut references = Vec::new();
    for section in ["networks", "models"] {
        let keys = get(section).and_then(Node::as_map).into_iter().flatten();
        references.extend(keys.map(|(name, entry)| ResourceReference {
            section,
            name: name.clone(),
            position: entry.key_position,
        }));
    }
    let mut volumes = items(get("volumes"));
    volumes.retain(|node| node.get("type").and_then(Node::as_text) == Some("volume"));
    for (section, list) in [
        ("volumes", volumes),
        ("secrets", items(get("secrets"))),
        ("secrets", items(get("build").and_then(|build| build.get("secrets")))),
        ("configs", items(get("configs"))),
    ] {
        let sources = list.iter().filter_map(|item| item.get("source"));
        references.extend(sources.filter_map(|source| {
            let name = source.as_text().filter(|name| !name.is_empty())?.to_owned();
            Some(ResourceReference { section, name, position: source.position })
        }));
    }
    references
}

fn items(list: Option<&Node>) -> Vec<&Node> {
    list.and_then(Node::as_list).into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_util::{canonical, json_at, problem_lines};

    const PROJECT: &str = "
services:
  web: {image: i, depends_on: [db], networks: [front], volumes: ['vol:/v'], secrets: [s], build: {secrets: [b]}}
  db: {image: i, networks: [back], configs: [c]}
  debug: {image: i, profiles: [debug, all], depends_on: {db: {condition: service_started}}}
  helper: {image: i, profiles: [debug]}
  lost: {image: i, profiles: [lost], depends_on: [debug]}
  maybe: {image: i, depends_on: {helper: {condition: service_started, required: false}}}
networks: {front: , back: , unused: }
volumes: {vol: , spare: }
secrets: {s: {file: f}, b: {file: f}, t: {file: f}}
configs: {c: {file: f}}
";

    fn select(profiles: &[&str], services: &[&str]) -> (Node, Vec<String>) {
        let to_strings = |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect();
        let selection = ServiceSelection {
            profiles: to_strings(profiles),
            services: to_strings(services),
            all_resources: false,
        };
        let mut root = canonical(PROJECT);
        let mut problems = Problems::default();
        let selected = selection.selected_services(&root, &mut problems);
        selection.apply(&mut root, &selected);
        (root, problem_lines(&problems))
    }

    fn names(root: &Node, section: &str) -> String {
        let names: Vec<&str> = tree_query::section(root, section).map(|(name, _)| name).collect();
        names.join(" ")
    }

    #[test]
    fn profiles_and_names_select_services() {
        for (profiles, services, expected) in [
            (&[][..], &[][..], "db maybe web"),
            (&["debug"], &[], "db debug helper maybe web"),
            (&["all"], &[], "db debug maybe web"),
            (&["*"], &[], "db debug helper lost maybe web"),
            (&["other"], &[], "db maybe web"),
            (&[], &["web"], "db web"),
            (&[], &["db"], "db"),
            (&[], &["debug"], "db debug"),
            (&[], &["maybe"], "maybe"),
            (&["debug"], &["maybe"], "helper maybe"),
            (&["debug"], &["lost"], "db debug lost"),
        ] {
            let (root, problems) = select(profiles, services);
            assert_eq!(problems, Vec::<String>::new());
            assert_eq!(names(&root, "services"), expected, "{profiles:?} {services:?}");
        }
    }

    #[test]
    fn an_unknown_profile_is_reported() {
        let profiles = ["debgu", "*", "lost"].map(str::to_owned).to_vec();
        let mut problems = Problems::default();
        ServiceSelection { profiles, ..ServiceSelection::default() }
            .check_profiles(&canonical(PROJECT), &mut problems);
        assert_eq!(
            problem_lines(&problems),
            ["no service has the profile \"debgu\"; did you mean `debug`?"]
        );
    }

    #[test]
    fn unknown_and_inactive_services_are_errors() {
        assert!(select(&[], &["gone"]).1[0].contains("no service \"gone\""));
        assert!(select(&[], &["wbe"]).1[0].ends_with("\"wbe\"; did you mean `web`?"));
        assert!(select(&[], &["lost"]).1[0].contains("\"debug\" is disabled"));
    }

    #[test]
    fn dependencies_on_unselected_services_are_removed() {
        let (root, _) = select(&[], &["maybe"]);
        assert_eq!(json_at(&root, "services.maybe.depends_on"), serde_json::Value::Null);
    }

    #[test]
    fn unused_resources_are_removed() {
        let (root, _) = select(&[], &["web"]);
        assert_eq!(names(&root, "networks"), "back front");
        assert_eq!(names(&root, "volumes"), "vol");
        assert_eq!(names(&root, "secrets"), "b s");
        assert_eq!(names(&root, "configs"), "c");
        let (root, _) = select(&[], &["db"]);
        assert_eq!(names(&root, "networks"), "back");
        assert!(root.get("volumes").is_none());
        let mut root = canonical(PROJECT);
        let selection = ServiceSelection { all_resources: true, ..ServiceSelection::default() };
        let selected = selection.by_profile(&root);
        selection.apply(&mut root, &selected);
        assert_eq!(names(&root, "networks"), "back front unused");
    }
}
