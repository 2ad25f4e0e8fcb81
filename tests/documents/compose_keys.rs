//! The table of Compose keys in `docs/guide/compose.md` matches the code.

use std::collections::BTreeSet;

use fizz_compose::{
    decode, init,
    json::to_tree,
    problem::Problems,
    schema,
    support::{self, Confinement, Key, Support, ValueFilter},
};
use fizz_model::spec::ExtendedProject;
use serde_json::{Value, json};

use super::{page::assert_generated, samples};

#[test]
fn the_guide_lists_every_exception() {
    assert_generated(
        "docs/guide/compose.md",
        "src/compose/src/support by tests/documents.rs",
        exceptions_table().trim_end(),
    );
}

/// The keys that Fizz does not honour exactly as the specification says, and those that let a project reach others.
fn exceptions_table() -> String {
    let mut text =
        String::from("| Key | Fizz | How, or why | Without `--trusted` |\n|---|---|---|---|\n");
    let ignored = support::ignored_with_mesh();
    for key in support::keys().into_values() {
        let (verdict, mut detail) = match key.support {
            Support::Honoured => ("honoured", String::new()),
            Support::Differs(difference) => ("differs", difference.to_owned()),
            Support::Warned(reason) => ("warning", format!("{}{reason}", values(key.value_filter))),
            Support::Refused(reason) => ("error", format!("{}{reason}", values(key.value_filter))),
        };
        if let Some((value_filter, reason)) = ignored.get(key.path) {
            let separator = if detail.is_empty() { "" } else { "; " };
            detail += &format!(
                "{separator}**in a cluster** ignored with a warning: {}{reason}",
                values(*value_filter)
            );
        }
        if support::is_mesh_only(key.path) {
            detail += "; **in a cluster** honoured";
        }
        let restriction = restriction(key);
        // A key below one that reaches outside the project has no row of its own, as it is refused with its parent.
        if !detail.is_empty() || (!restriction.is_empty() && !has_escaping_parent(key.path)) {
            text.push_str(&format!("| `{}` | {verdict} | {detail} | {restriction} |\n", key.path));
        }
    }
    text
}

/// What projects without `--trusted` may not do with a key.
fn restriction(key: Key) -> String {
    match key.confinement {
        Confinement::Confined | Confinement::ResolvedByClient => String::new(),
        Confinement::ConfinedIf(allowed, reason) => format!("only {allowed}; otherwise {reason}"),
        Confinement::Escapes(_) if has_escaping_parent(key.path) => "refused".to_owned(),
        Confinement::Escapes(reason) => format!("refused: {reason}"),
    }
}

fn has_escaping_parent(path: &str) -> bool {
    support::keys().into_values().any(|key| {
        let is_below = path.strip_prefix(key.path).is_some_and(|rest| rest.starts_with(['.', '[']));
        is_below && matches!(key.confinement, Confinement::Escapes(_))
    })
}

fn values(value_filter: ValueFilter) -> String {
    let quoted =
        |values: &[&str]| values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>();
    match value_filter {
        ValueFilter::Set => String::new(),
        ValueFilter::OneOf(values) => format!("only {}: ", quoted(values).join(" and ")),
        ValueFilter::NoneOf(values) => format!("all but {}: ", quoted(values).join(" and ")),
    }
}

#[test]
fn the_table_matches_the_specifications_schema() {
    let keys = support::keys();
    let schema: BTreeSet<String> = schema::key_paths().collect();
    assert!(schema.len() > 300, "the schema has {} keys", schema.len());
    let is_covered = |path: &str| keys.contains_key(path) || is_decided_by_parent(path);
    let missing: Vec<&String> = schema.iter().filter(|path| !is_covered(path)).collect();
    assert!(missing.is_empty(), "not in the table: {missing:#?}");
    let is_extension = |path: &str| path.split('.').any(|step| step == "x-fizz");
    let unknown: Vec<&&str> =
        keys.keys().filter(|path| !schema.contains(**path) && !is_extension(path)).collect();
    assert!(unknown.is_empty(), "not in the specification: {unknown:#?}");
    let redundant: Vec<&&str> = keys.keys().filter(|path| is_decided_by_parent(path)).collect();
    assert!(redundant.is_empty(), "decided by a parent: {redundant:#?}");
}

/// Whether a key lies below one that is ignored with a warning or refused.
fn is_decided_by_parent(path: &str) -> bool {
    support::keys().into_values().any(|key| {
        let is_below = path.strip_prefix(key.path).is_some_and(|rest| rest.starts_with(['.', '[']));
        is_below && matches!(key.support, Support::Warned(_) | Support::Refused(_))
    })
}

/// Keys without an effect on the spec or its extension: the loader resolves them, the image builder reads them from the
/// model, or Fizz does nothing for them.
const NOT_IN_SPEC: [&str; 7] = [
    "services.*.build.",
    "services.*.deploy.endpoint_mode",
    "services.*.env_file",
    "services.*.extends",
    "services.*.label_file",
    "services.*.profiles",
    "services.*.volumes[].consistency",
];

#[test]
fn every_honoured_key_of_a_service_changes_its_spec() {
    let mut without_sample = Vec::new();
    for (path, key) in support::keys() {
        let Some(rest) = path.strip_prefix("services.*.") else { continue };
        let is_ignored = matches!(key.support, Support::Warned(_) | Support::Refused(_));
        if is_ignored && key.value_filter == ValueFilter::Set
            || NOT_IN_SPEC.iter().any(|prefix| path.starts_with(prefix))
            || has_child_keys(path)
        {
            continue;
        }
        let Some(value) = samples::sample(rest) else {
            without_sample.push(rest);
            continue;
        };
        let (with, without) = samples::services(rest, value);
        let (with, without) = (project(with), project(without));
        let has_effect = with.services != without.services || with.extension != without.extension;
        assert!(has_effect, "{path} has no effect");
    }
    assert!(without_sample.is_empty(), "no sample for {without_sample:#?}");
}

fn has_child_keys(path: &str) -> bool {
    let is_child =
        |key: &str| key.strip_prefix(path).is_some_and(|rest| rest.starts_with(['.', '[']));
    path != "services.*.build" && support::keys().into_keys().any(is_child)
}

fn project(service: Value) -> ExtendedProject {
    let root = json!({
        "name": "p",
        "services": {"web": service, "db": {"image": "db", "deploy": {"mode": "replicated-job"}}},
        "networks": {"n": {}},
        "volumes": {"n": {}},
        "configs": {"n": {"content": ""}, "m": {"content": ""}},
        "secrets": {"n": {"environment": "N"}, "m": {"environment": "M"}},
    });
    let root = init::with_jobs(&root).unwrap_or(root);
    let mut problems = Problems::default();
    let project =
        decode::extended_project(&to_tree(&root), &mut problems, decode::DecodeMode::Complete);
    project.unwrap_or_else(|| panic!("{root}: {problems}"))
}
