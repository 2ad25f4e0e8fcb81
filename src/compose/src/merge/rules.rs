//! The rules by which each key of a Compose file is merged with the same key of an earlier file.

use crate::{
    transform,
    tree::{Map, Node, Value},
    tree_query,
};

/// How two values are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// Mappings are joined, lists are appended, and a later scalar replaces the earlier one.
    Merge,
    /// The later value replaces the earlier one.
    Replace,
    /// Lists of `KEY=VALUE`, or mappings. A later key replaces the earlier one, even without a value.
    KeyValues,
    /// A text or a list of texts, which are appended.
    Texts,
    /// Hosts with their addresses. Only new pairs are appended.
    Hosts,
    /// A build configuration: a mapping, or only its context.
    Build,
    /// Dependencies: a mapping, or a list of services.
    Dependencies,
    /// Names: a list, or a mapping from names to settings.
    Names,
    /// Settings of a driver, which are merged only if the driver is the same.
    SameDriver,
    /// Address pools, which are merged if they have the same subnet.
    Subnets,
}

const RULES: &[(&str, Rule)] = &[
    ("configs.*.labels", Rule::KeyValues),
    ("networks.*.ipam.config", Rule::Subnets),
    ("networks.*.labels", Rule::KeyValues),
    ("secrets.*.labels", Rule::KeyValues),
    ("services.*.annotations", Rule::KeyValues),
    ("services.*.build", Rule::Build),
    ("services.*.build.additional_contexts", Rule::KeyValues),
    ("services.*.build.args", Rule::KeyValues),
    ("services.*.build.extra_hosts", Rule::Hosts),
    ("services.*.build.labels", Rule::KeyValues),
    ("services.*.build.no_cache_filter", Rule::Texts),
    ("services.*.build.ssh", Rule::KeyValues),
    ("services.*.command", Rule::Replace),
    ("services.*.depends_on", Rule::Dependencies),
    ("services.*.deploy.labels", Rule::KeyValues),
    ("services.*.dns", Rule::Texts),
    ("services.*.dns_opt", Rule::Texts),
    ("services.*.dns_search", Rule::Texts),
    ("services.*.entrypoint", Rule::Replace),
    ("services.*.env_file", Rule::Texts),
    ("services.*.environment", Rule::KeyValues),
    ("services.*.extra_hosts", Rule::Hosts),
    ("services.*.healthcheck.test", Rule::Replace),
    ("services.*.label_file", Rule::Texts),
    ("services.*.labels", Rule::KeyValues),
    ("services.*.logging", Rule::SameDriver),
    ("services.*.models", Rule::Names),
    ("services.*.networks", Rule::Names),
    ("services.*.sysctls", Rule::KeyValues),
    ("services.*.tmpfs", Rule::Texts),
    ("services.*.ulimits.*", Rule::Replace),
    ("services.*.x-fizz.export.*", Rule::Replace),
    ("services.*.x-fizz.http", Rule::Replace),
    ("volumes.*.labels", Rule::KeyValues),
    ("x-fizz.import.*.*", Rule::Replace),
];

/// The merge rule of the value at a path.
pub(super) fn rule_for(keys: &[String]) -> Rule {
    let entry = RULES.iter().find(|(pattern, _)| tree_query::matches_pattern(keys, pattern));
    entry.map_or(Rule::Merge, |(_, rule)| *rule)
}

/// Converts a value to the syntax that its rule can merge.
pub(super) fn prepare(rule: Rule, node: &mut Node) {
    match rule {
        Rule::Merge | Rule::Replace | Rule::SameDriver | Rule::Subnets => {}
        Rule::KeyValues => transform::to_map(node),
        Rule::Texts => {
            if matches!(node.value, Value::Scalar(_)) {
                node.value = Value::List(vec![Node { tag: None, ..node.clone() }]);
            }
        }
        Rule::Hosts => transform::hosts_to_list(node),
        Rule::Build => transform::build_to_map(node),
        Rule::Dependencies => {
            if matches!(node.value, Value::List(_)) {
                transform::dependencies_to_map(node);
            }
        }
        Rule::Names => transform::names_to_map(node),
    }
}

/// Whether two mappings have the same driver, or one of them has none.
pub(super) fn same_driver(base: &Map, overriding: &Map) -> bool {
    let driver =
        |map: &Map| map.get("driver").and_then(|entry| entry.node.as_text().map(str::to_owned));
    match (driver(base), driver(overriding)) {
        (Some(base), Some(overriding)) => base == overriding,
        (None, _) | (_, None) => true,
    }
}

/// The host and the addresses of an item, which are separated by `=` or `:`.
pub(super) fn host(item: &Node) -> Option<(String, String)> {
    let (host, addresses) = transform::host_and_addresses(item.as_text()?)?;
    Some((host.to_owned(), addresses.to_owned()))
}
