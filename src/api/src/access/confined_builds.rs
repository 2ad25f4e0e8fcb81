//! Decides which images the build of a client with the right `build` may use. The runtime checks the rest of the build.

use std::collections::{BTreeMap, BTreeSet};

use fizz_compose::confinement::ResourceOwners;
use fizz_model::registry::{ImageName, project_of_image};
use fizz_runtime::BuildConfinement;
use fizz_wire as wire;

use super::{confinement::Trust, image_rights::require_own_name};
use crate::{
    app::App,
    members::{
        fan_out::Scope,
        stored_images::{self, has_name},
    },
    problem::{ApiError, ApiResult},
};

/// Checks the names of a build. Returns its limits, unless the client is trusted.
pub(crate) async fn admit(
    app: &App,
    trust: Trust,
    build: &mut wire::Build,
) -> ApiResult<Option<BuildConfinement>> {
    for name in &build.tags {
        require_own_name(app, trust, name)?;
    }
    let confinement = match trust {
        Trust::Trusted => None,
        Trust::Confined(_) => Some(confine(app, build)?),
    };
    for name in build.bases.keys() {
        require_own_name(app, trust, name)?;
    }
    if confinement.is_some() && !build.bases.is_empty() {
        verify_bases(build, &stored_images::collect(app, Scope::Cluster).await?.0)?;
    }
    Ok(confinement)
}

/// The limits of a build whose tags the client may use.
///
/// The entries of `bases` that refer to a name of the project are removed. They are aliases, by which a Dockerfile finds the
/// renamed image of another service.
fn confine(app: &App, build: &mut wire::Build) -> ApiResult<BuildConfinement> {
    let mut projects: BTreeSet<_> = build.tags.iter().map(|tag| project_of_image(tag)).collect();
    let (Some(Some(project)), None) = (projects.pop_first(), projects.pop_first()) else {
        return Err(ApiError::Query("`request`: the tags must name one project".to_owned()));
    };
    let (aliases, bases): (BTreeMap<_, _>, _) =
        std::mem::take(&mut build.bases).into_iter().partition(|(_, image)| {
            image.parse::<ImageName>().is_ok() && project_of_image(image).is_some()
        });
    build.bases = bases;
    let view = app.backend.view();
    let others = view.projects.iter().filter(|(name, _)| **name != project);
    let owners = ResourceOwners::of(others.map(|(_, spec)| spec.as_ref()));
    Ok(BuildConfinement {
        project: project.clone(),
        memory: app.build_memory,
        secrets: BTreeMap::new(),
        resolve_image: Box::new(move |name| {
            let image = aliases.get(name).map_or(name, String::as_str);
            if owners.is_foreign_image(image, &project) {
                return Err(format!(
                    "`{name}` may be another project's image; use one from a registry"
                ));
            }
            Ok(image.to_owned())
        }),
    })
}

/// Fails unless each base image has the name that the client gives it. Otherwise a digest would be enough to read any image.
fn verify_bases(build: &wire::Build, stored: &[wire::ClusterImage]) -> ApiResult<()> {
    for (name, reference) in &build.bases {
        if !has_name(stored, reference, name) {
            let why = "the cluster has another image under it".to_owned();
            return Err(ApiError::ForeignImage { name: name.clone(), why });
        }
    }
    Ok(())
}
