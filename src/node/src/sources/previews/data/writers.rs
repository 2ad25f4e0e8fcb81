//! Which services may write to the data that a preview copies.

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
        let next = services().find(|service| {
            writers.iter().all(|it| it.service.name != service.name)
                && writers.iter().any(|it| has_writable_mounts_of(service, it.service))
        });
        let Some(service) = next else { return writers };
        writers.push(Writer { service, is_indirect: true });
    }
}

/// Whether a service gets the mounts of `lender` through `volumes_from`, and they stay writable.
fn has_writable_mounts_of(service: &ServiceSpec, lender: &ServiceSpec) -> bool {
    let mut sources = service.container.volumes_sources().filter(|it| !it.is_read_only());
    sources.any(|source| match source.service() {
        Some(name) => name == lender.name.as_str(),
        None => lender.container_name.as_ref().is_some_and(|it| it.as_str() == source.name),
    })
}
