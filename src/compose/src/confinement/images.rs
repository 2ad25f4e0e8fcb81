//! Checks the images that a deployment requests by digest or id. A node would run any image whose id is known, also one
//! of another project. Only an access token with `--trusted` may do that.

use std::collections::BTreeMap;

use fizz_model::{ImageId, ServiceName, registry, spec::ProjectSpec};

use crate::{
    problem::Problems,
    tree::{Path, Position},
};

/// Reports each service whose requested image is not from the repository in its definition. `images` has the requested
/// ones: `REPOSITORY@DIGEST`, or an id.
#[must_use]
pub fn check_images(project: &ProjectSpec, images: &BTreeMap<ServiceName, ImageId>) -> Problems {
    let mut problems = Problems::default();
    for (service, image) in images {
        let defined_image = project.services.get(service).map(|service| &service.container.image);
        let repository = image.0.split_once('@').map(|(repository, _)| repository);
        let is_same_repository =
            defined_image.zip(repository).is_some_and(|(defined_image, repository)| {
                registry::familiar_name(defined_image) == registry::familiar_name(repository)
            });
        if !is_same_repository {
            problems.error(
                Position::default(),
                Path::default().key("services").key(service.as_str()).key("image"),
                format!(
                    "reaches outside the project: `{image}` may be another project's image; push the service's image to \
                     a registry, or to the cluster as `{}{}/NAME`, or ask for an access token that was created with \
                     `--trusted`",
                    registry::PROJECT_IMAGE_PREFIX,
                    project.name
                ),
            );
        }
    }
    problems
}

/// Reports each service that builds an image under a name that is not reserved for the project.
#[must_use]
pub fn check_built_names(project: &ProjectSpec) -> Problems {
    let mut problems = Problems::default();
    for (name, service) in &project.services {
        let owner = registry::project_of_image(&service.container.image);
        if service.has_build && owner.as_ref() != Some(&project.name) {
            problems.error(
                Position::default(),
                Path::default().key("services").key(name.as_str()).key("image"),
                format!(
                    "reaches outside the project: other projects could use the name of the built image; set `image: \
                     {}{}/{name}`",
                    registry::PROJECT_IMAGE_PREFIX,
                    project.name
                ),
            );
        }
    }
    problems
}
