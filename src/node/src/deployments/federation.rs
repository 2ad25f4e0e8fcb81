//! Checks the exports and imports of a deployment against the releases of the nodes and the limits of the cluster.

use fizz_cluster::state::FEDERATION;
use fizz_model::{federation::SERVICES_MAX, spec::ProjectSpec};

use crate::{FieldError, store::Store};

/// The reasons why the cluster can't have a project's exports and imports.
pub(super) fn federation_errors(store: &Store, project: &ProjectSpec) -> Vec<FieldError> {
    let exports: fn(&ProjectSpec) -> usize =
        |project| project.services.values().filter(|it| it.x_fizz.export.is_some()).count();
    let imports: fn(&ProjectSpec) -> usize = |project| project.x_fizz.imports.len();
    let kinds =
        [("exports", &["services"][..], exports), ("imports", &["x-fizz", "import"], imports)];
    let used = kinds.into_iter().filter(|(_, _, count)| count(project) != 0);
    let errors = used.filter_map(|(kind, path, count)| {
        let others = store.projects.iter().filter(|(name, _)| **name != project.name);
        let total = count(project) + others.map(|(_, other)| count(&other.spec)).sum::<usize>();
        let message = match store.state.supports(FEDERATION) {
            Err(error) => error.to_string(),
            Ok(()) if SERVICES_MAX < total => {
                format!("the cluster would have {total} {kind}, but its limit is {SERVICES_MAX}")
            }
            Ok(()) => return None,
        };
        Some(FieldError::new(path, message))
    });
    errors.collect()
}
