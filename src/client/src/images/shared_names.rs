//! Services that build different images under one name. Each runs the image that was built for it, although the name
//! refers only to the last one.

use std::collections::BTreeMap;

use fizz_model::spec::ServiceSpec;

use crate::{api::Client, error::Error, project::Project};

/// Another service that builds a different image under this one's name.
fn rival<'a>(project: &'a Project, service: &ServiceSpec) -> Option<&'a ServiceSpec> {
    let build = project.build_of(service.name.as_str())?;
    project.spec.services.values().map(AsRef::as_ref).find(|other: &&ServiceSpec| {
        other.container.image == service.container.image
            && project.build_of(other.name.as_str()).is_some_and(|other| other != build)
    })
}

pub(crate) fn warn(client: &Client, project: &Project, services: &[&ServiceSpec]) {
    let rivals = services
        .iter()
        .filter_map(|it| Some((&it.container.image, (&it.name, &rival(project, it)?.name))));
    for (image, (one, other)) in rivals.collect::<BTreeMap<_, _>>() {
        client.warn(&format!(
            "services {other} and {one} build different images under the name {image}, so only `fizz up --build` gives \
             each the right one; give each its own `image`"
        ));
    }
}

/// Removes the pins of those services that are deployed with the name already, so that they keep their images.
pub(crate) async fn keep_deployed_images(
    client: &Client,
    project: &Project,
    services: &[&ServiceSpec],
    pins: &mut BTreeMap<String, String>,
) -> Result<(), Error> {
    let affected: Vec<_> =
        services.iter().filter(|service| rival(project, service).is_some()).collect();
    if affected.is_empty() {
        return Ok(());
    }
    for deployed in client.deployment(&project.name).await?.into_iter().flat_map(|it| it.services) {
        if affected
            .iter()
            .any(|it| it.name.as_str() == deployed.name && it.container.image == deployed.image)
        {
            pins.remove(&deployed.name);
        }
    }
    Ok(())
}
