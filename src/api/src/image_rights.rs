//! Which names of images a client with an access token may give out and see. A name decides what a project runs, so a
//! token must not set one that another project uses.
//!
//! A *confined* client, whose token was not created with `--trusted`, may use only the names that are reserved for its
//! projects (`fizz.internal/project/NAME/...`): any other name might be used by another project later. A trusted one
//! could become root on the nodes anyway, and is only kept from replacing an image of a deployed project by mistake.

use fizz_cluster::state::ClusterState;
use fizz_model::registry::{self, PROJECT_IMAGE_PREFIX, project_of_image};
use fizz_wire as wire;

use crate::{
    app::App,
    confinement::{self, Trust},
    problem::{ApiError, ApiResult},
};

/// Fails unless the client may give an image this name.
pub(crate) fn require_own_name(app: &App, trust: Trust, name: &str) -> ApiResult<()> {
    if let Some(why) = obstacle(app, trust, name) {
        return Err(ApiError::ForeignImage { name: name.to_owned(), why });
    }
    let state: &ClusterState = &app.backend.view().state;
    match (trust, project_of_image(name)) {
        // The image would run with the access that the project has.
        (Trust::Confined, Some(project)) => confinement::require_confined_project(state, &project),
        (Trust::Confined, None) | (Trust::Trusted, _) => Ok(()),
    }
}

/// Why the client may not give an image this name. The reason names no other project.
fn obstacle(app: &App, trust: Trust, name: &str) -> Option<String> {
    match (project_of_image(name), trust) {
        (Some(project), _) if app.projects.includes(&project) => None,
        (Some(_), _) => Some("it is reserved for another project".to_owned()),
        (None, Trust::Confined) => Some(format!(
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
    if app.projects.is_all() {
        return;
    }
    images.retain_mut(|image| {
        image.services.retain(|service| app.is_service_visible(service));
        let is_shared = trust == Trust::Trusted && !image.services.is_empty();
        image.names.retain(|name| is_shared || obstacle(app, trust, &name.name).is_none());
        !image.names.is_empty() || !image.services.is_empty()
    });
}
