//! The exports and imports of a deployment: what changes, and whether the nodes' releases and the limits allow it.

use fizz_cluster::state::{ClusterState, FEDERATION};
use fizz_model::{
    ProjectName,
    federation::SERVICES_MAX,
    spec::{ImportSpec, ProjectSpec},
};
use serde_json::Value;

use crate::{FieldError, PlannedAction, store::Store};

/// Counts the exports or the imports of a project.
type ServiceCount = fn(&ProjectSpec) -> usize;

/// The reasons why the cluster can't have a project's exports and imports.
pub(super) fn federation_errors(store: &Store, project: &ProjectSpec) -> Vec<FieldError> {
    let kinds: [(&str, &[&str], ServiceCount); 2] = [
        ("exports", &["services"], export_count),
        ("imports", &["x-fizz", "import"], import_count),
    ];
    let used = kinds.into_iter().filter(|(_, _, count)| count(project) != 0);
    let errors = used.filter_map(|(kind, path, count)| {
        let others = store.projects.iter().filter(|(name, _)| **name != project.name);
        let total = count(project) + others.map(|(_, other)| count(&other.spec)).sum::<usize>();
        let message = match store.state.supports(FEDERATION) {
            Err(error) => error.to_string(),
            Ok(()) if total > SERVICES_MAX => {
                format!("the cluster would have {total} {kind}, but its limit is {SERVICES_MAX}")
            }
            Ok(()) => return None,
        };
        Some(FieldError::new(path, message))
    });
    errors.collect()
}

fn import_count(project: &ProjectSpec) -> usize {
    project.x_fizz.imports.len()
}

fn export_count(project: &ProjectSpec) -> usize {
    project.services.values().filter(|it| it.x_fizz.export.is_some()).count()
}

/// How a project's imports differ from the deployed ones. `None`: a change leaves them as they are.
pub(super) fn import_changes(
    store: &Store,
    project: Option<&ProjectSpec>,
) -> Vec<(PlannedAction, ImportSpec)> {
    let Some(project) = project else { return vec![] };
    let before = store.projects.get(&project.name).map(|it| &it.spec.x_fizz.imports);
    let after = &project.x_fizz.imports;
    let changed = after.iter().filter_map(|(name, import)| {
        match before.and_then(|before| before.get(name)) {
            None => Some((PlannedAction::Create, import.clone())),
            Some(earlier) => (earlier != import).then(|| (PlannedAction::Update, import.clone())),
        }
    });
    let removed = before.into_iter().flatten().filter(|(name, _)| !after.contains_key(*name));
    changed.chain(removed.map(|(_, import)| (PlannedAction::Remove, import.clone()))).collect()
}

/// Whether a stored model has other imports than the project's deployment.
pub(super) fn has_other_imports(state: &ClusterState, project: &ProjectName, model: &str) -> bool {
    let imports = |model: &str| model.parse::<Value>().ok()?.pointer("/x-fizz/import").cloned();
    state.deployments().get(project).and_then(|deployment| imports(&deployment.model))
        != imports(model)
}
