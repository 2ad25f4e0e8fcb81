//! What the builds of a source can't use, whatever its rights are.

use fizz_model::spec::{PullPolicy, ServiceSpec};

use super::{
    build_secrets::BuildSecret,
    buildx::{CACHE_KEY, key_requiring_buildx},
};
use crate::{error::Error, project::Project};

/// Marks a project as that of a source. It fails if a build can never work there, before anything asks for more rights.
pub fn admit(project: &mut Project, is_trusted: bool) -> Result<(), Error> {
    project.is_source = true;
    for service in project.spec.services.values() {
        let Some(build) = project.build_of(service.name.as_str()) else { continue };
        // A trusted source may have keys without an effect: those of an image that it pulls, and the export of a cache.
        let is_built =
            matches!(service.pull, PullPolicy::Missing | PullPolicy::Never | PullPolicy::Build);
        if is_trusted && !is_built {
            continue;
        }
        if let Some(key) = key_requiring_buildx(build, service.container.platform.is_some())
            && !(is_trusted && key == CACHE_KEY)
        {
            return Err(Error::Failed(unusable_key(service, key)));
        }
        BuildSecret::all_of(build).try_for_each(|secret| secret.refuse_external(project))?;
    }
    Ok(())
}

/// The message about a key that only `docker buildx` supports.
pub(super) fn unusable_key(service: &ServiceSpec, key: &str) -> String {
    let advice = match key {
        "platforms" => "list only one platform",
        "ssh" => "pass a key or a token in `build.secrets`",
        _ => "remove the key",
    };
    format!(
        "services.{}.build.{key}: a build from Git or from the console can't use this; {advice}, or build the image \
         elsewhere and set `image`",
        service.name
    )
}
