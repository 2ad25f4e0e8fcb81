//! Which names of images a client with an access token may give out and see. A name decides what a project runs, so a
//! token must not set one that another project uses.
//!
//! A client with an untrusted token may use only the names that are reserved for its projects
//! (`fizz.internal/project/NAME/...`): any other name might be used by another project later. A trusted client could
//! become root on the nodes anyway, and is only kept from replacing an image of a deployed project by mistake.

use fizz_model::{
    AccessRole,
    registry::{self, PROJECT_IMAGE_PREFIX, project_of_image},
};
use fizz_registry::CLUSTER_IMAGE_PREFIX;
use fizz_wire as wire;

use super::confinement::{self, Trust};
use crate::{
    app::App,
    problem::{ApiError, ApiResult},
};

/// Fails unless the client may give an image this name.
pub(crate) fn require_own_name(app: &App, trust: Trust, name: &str) -> ApiResult<()> {
    if let Some(why) = obstacle(app, trust, name) {
        return Err(ApiError::ForeignImage { name: name.to_owned(), why });
    }
    match project_of_image(name) {
        // The image would run with the access that the project has.
        Some(project) => {
            confinement::require_confined_project(&app.backend.view(), &project, trust)
        }
        None => Ok(()),
    }
}

/// Why the client may not give an image this name. The reason names no other project.
fn obstacle(app: &App, trust: Trust, name: &str) -> Option<String> {
    match (project_of_image(name), trust) {
        (Some(project), _) if app.projects.includes(&project) => None,
        (Some(_), _) => Some("it is reserved for another project".to_owned()),
        (None, Trust::Confined(_)) => Some(format!(
            "without `--trusted`, the name must begin with `{PROJECT_IMAGE_PREFIX}PROJECT/`"
        )),
        (None, Trust::Trusted) => {
            let view = app.backend.view();
            let others =
                view.projects.iter().filter(|(project, _)| !app.projects.includes(project));
            let mut services = others.flat_map(|(_, project)| project.services.values());
            let is_used = services.any(|service| is_same_name(&service.container.image, name));
            is_used.then(|| "another project uses it".to_owned())
        }
    }
}

fn is_same_name(a: &str, b: &str) -> bool {
    let parts = |name| (registry::local_name(name), registry::split_tag(name).1);
    parts(a) == parts(b)
}

/// Removes from a list of the cluster's images what belongs to other projects than the client's.
pub(crate) fn retain_visible(app: &App, trust: Trust, images: &mut Vec<wire::ClusterImage>) {
    // A trusted source that missed an image would pull its name from a public registry.
    if app.projects.is_all() || (app.is_automatic && trust == Trust::Trusted) {
        return;
    }
    images.retain_mut(|image| {
        image.services.retain(|service| app.is_service_visible(service));
        let is_shared = trust == Trust::Trusted && !image.services.is_empty();
        image.names.retain(|name| is_shared || obstacle(app, trust, &name.name).is_none());
        !image.names.is_empty() || !image.services.is_empty()
    });
}

/// Whether the client may inspect the image that a node's engine has under a reference: if its projects use the image, or
/// if it could deploy the image by that name.
pub(crate) fn may_inspect(
    app: &App,
    role: AccessRole,
    reference: &str,
    image: &wire::Image,
) -> bool {
    if app.projects.is_all() || !image.containers.is_empty() {
        return true;
    }
    if let Some(project) = project_of_image(reference) {
        return app.projects.includes(&project);
    }
    let view = app.backend.view();
    let mut is_built_by_others = false;
    for (project, spec) in &view.projects {
        for service in spec.services.values() {
            if is_same_name(&service.container.image, reference) {
                if app.projects.includes(project) {
                    return true;
                }
                is_built_by_others |= service.has_build;
            }
        }
    }
    // Otherwise the engine has taken it for an id.
    let is_name = image
        .references
        .iter()
        .chain(&image.digests)
        .any(|name| registry::local_name(name) == registry::local_name(reference));
    role >= AccessRole::Deploy
        && is_name
        && !is_built_by_others
        && !registry::is_reserved_name(reference)
}

/// Removes the names that other projects have given an image. `requested` is the name that the client has asked for.
pub(crate) fn retain_own_names(app: &App, requested: Option<&str>, image: &mut wire::Image) {
    if app.projects.is_all() {
        return;
    }
    let view = app.backend.view();
    let own = view.projects.iter().filter(|(project, _)| app.projects.includes(project));
    let services = own.flat_map(|(_, project)| project.services.values());
    let known: Vec<&str> =
        services.map(|service| service.container.image.as_str()).chain(requested).collect();
    for names in [&mut image.references, &mut image.digests, &mut image.repositories] {
        names.retain(|name| known.iter().any(|known| repository(known) == repository(name)));
    }
}

/// An engine has its own names for the cluster's images, and reports repositories without their ports.
fn repository(name: &str) -> String {
    let name = registry::local_name(name);
    let mut in_cluster = [PROJECT_IMAGE_PREFIX, CLUSTER_IMAGE_PREFIX].into_iter();
    let path = in_cluster.find_map(|prefix| name.strip_prefix(prefix));
    registry::split_domain(path.unwrap_or(name)).1.to_owned()
}
