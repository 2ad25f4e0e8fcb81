//! Limits on the size of a project. A value in short syntax needs much more memory once it is expanded, so the limits
//! are checked before that: a file of 1 MiB must not need more than 64 MiB.

use super::{
    problem::Problems,
    tree::{Node, Path, Position, Value},
    tree_query,
};

/// The maximum number of services in one project.
pub const SERVICES_MAX: usize = 2_000;

/// The maximum number of mounts, dependencies, networks and other list items of all services together.
pub const LIST_ITEMS_MAX: usize = 8_000;

/// The maximum number of networks, volumes, secrets, configs and models in one project.
pub const RESOURCES_MAX: usize = 8_000;

/// The keys of a service whose list items are expanded to mappings.
const EXPANDED_LISTS: [&str; 12] = [
    "build.secrets",
    "configs",
    "depends_on",
    "devices",
    "env_file",
    "gpus",
    "links",
    "models",
    "networks",
    "secrets",
    "ulimits",
    "volumes",
];

/// Whether a Compose file's tree is within the limits. Adds an error if it is not.
pub(super) fn check(root: &Node, problems: &mut Problems) -> bool {
    let mut services = 0;
    let mut items = 0;
    let mut position = Position::default();
    for (_, service) in tree_query::section(root, "services") {
        services += 1;
        for path in EXPANDED_LISTS {
            let node = path.split('.').try_fold(service, |node, key| node.get(key));
            items += node.map_or(0, |node| match &node.value {
                Value::List(list) => list.len(),
                Value::Map(map) => map.len(),
                Value::Null | Value::Scalar(_) => 0,
            });
        }
        if services > SERVICES_MAX || items > LIST_ITEMS_MAX {
            position = service.position;
            break;
        }
    }
    let sections = ["networks", "volumes", "secrets", "configs", "models"];
    let resources: usize =
        sections.map(|section| tree_query::section(root, section).count()).iter().sum();
    if resources > RESOURCES_MAX {
        let message = format!(
            "more than {RESOURCES_MAX} networks, volumes, secrets, configs and models; split the project"
        );
        problems.error(root.position, Path::default(), message);
    }
    let path = Path::default().key("services");
    if services > SERVICES_MAX {
        let message = format!("more than {SERVICES_MAX} services; split the project");
        problems.error(position, &path, message);
    } else if items > LIST_ITEMS_MAX {
        let message = format!(
            "the services have more than {LIST_ITEMS_MAX} mounts, networks, dependencies and other list items; split \
             the project"
        );
        problems.error(position, &path, message);
    }
    services <= SERVICES_MAX && items <= LIST_ITEMS_MAX && resources <= RESOURCES_MAX
}

#[cfg(test)]
mod tests {
    use super::{
        super::{tree::SourceId, yaml},
        *,
    };

    #[test]
    fn a_project_beyond_a_limit_is_refused() {
        let check_text = |message: &str| {
            let mut problems = Problems::default();
            let root =
                yaml::parse(message.as_bytes(), SourceId(0), &mut problems).unwrap().remove(0);
            (check(&root, &mut problems), problems.to_string())
        };
        let lines: String = (0..=SERVICES_MAX).map(|index| format!("  s{index}: {{}}\n")).collect();
        let (is_within_limits, message) = check_text(&format!("services:\n{lines}"));
        assert!(!is_within_limits && message.contains("more than 2000 services"), "{message}");
        let lines: String =
            (0..=LIST_ITEMS_MAX).map(|index| format!("    - /v{index}\n")).collect();
        let (is_within_limits, message) =
            check_text(&format!("services:\n  a:\n    volumes:\n{lines}"));
        assert!(!is_within_limits && message.contains("more than 8000 mounts"), "{message}");
        assert!(check_text("services: {a: {volumes: [/v]}}\n").0);
    }
}
