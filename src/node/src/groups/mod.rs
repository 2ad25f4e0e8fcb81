//! Groups (`x-fizz.group`): replicas of which at most one is taken away at a time.

use std::collections::BTreeSet;

use fizz_cluster::state::{EncodingVersion, Feature};
use fizz_model::{ServiceName, spec::ProjectSpec};

use crate::{FieldError, store::Store};

/// Older releases refuse a project with `x-fizz.group`.
pub(crate) const GROUPS: Feature =
    Feature { name: "groups", encoding_version: EncodingVersion(12), first_release: "0.5" };

/// Errors for the members of a deployment, if some nodes run releases without groups.
pub(crate) fn group_errors(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
) -> Vec<FieldError> {
    let Err(error) = store.state.supports(GROUPS) else { return vec![] };
    let specs = selected.iter().filter_map(|service| project.services.get(service));
    let errors = specs.filter(|spec| spec.x_fizz.group.is_some()).map(|spec| {
        FieldError::new(&["services", spec.name.as_str(), "x-fizz", "group"], error.to_string())
    });
    errors.collect()
}
