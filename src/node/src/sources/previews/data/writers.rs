//! Which services may write to the data that a preview copies.

use std::collections::BTreeSet;

use fizz_model::spec::{ProjectSpec, ServiceSpec};

use crate::data::users::data_of;

/// A service that may write to some data.
pub(super) struct Writer<'a> {
    pub(super) service: &'a ServiceSpec,
    /// Whether it has no such mount of its own, but gets one through `volumes_from`.
    pub(super) is_indirect: bool,
}

/// The services of a project that may write to the volumes and paths whose names are selected.
pub(super) fn writers_of(project: &ProjectSpec, selects: impl Fn(&str) -> bool) -> Vec<Writer<'_>> {
    let services = || project.services.values().map(AsRef::as_ref);
    let direct = services()
        .filter(|it| data_of(it, project).any(|data| data.is_written && selects(&data.name)));
    let mut writers = Vec::from_iter(direct.map(|service| Writer { service, is_indirect: false }));
    // A service also passes on the mounts that it has got from another one.
    loop {
        let known = BTreeSet::from_iter(writers.iter().map(|it| it.service.name.as_str()));
        let next = services().find(|service| {
            !known.contains(service.name.as_str())
                && writable_lenders(service).any(|lender| known.contains(lender))
        });
        let Some(service) = next else { return writers };
        writers.push(Writer { service, is_indirect: true });
    }
}

/// The services in `volumes_from` whose mounts stay writable.
fn writable_lenders(service: &ServiceSpec) -> impl Iterator<Item = &str> {
    let entries = service.container.volumes_from.iter();
    entries.filter_map(|entry| {
        let entry = entry.strip_prefix("service:")?;
        let (lender, mode) = entry.split_once(':').unwrap_or((entry, "rw"));
        (mode != "ro").then_some(lender)
    })
}
