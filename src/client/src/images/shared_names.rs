//! Services that build different images under one name. Each runs the image that was built for it, although the name
//! refers only to the last one. So no deployment takes their image from that name: it builds them, or keeps what runs.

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

/// Whether the name of a service's image may refer to the image of another service.
pub(crate) fn is_ambiguous(project: &Project, service: &ServiceSpec) -> bool {
    // A source takes the build away from a service whose earlier image it pins.
    service.has_build && rival(project, service).is_some()
}

pub(crate) fn warn(client: &Client, project: &Project, services: &[&ServiceSpec]) {
    let rivals = services
        .iter()
        .filter_map(|it| Some((&it.container.image, (&it.name, &rival(project, it)?.name))));
    for (image, (one, other)) in rivals.collect::<BTreeMap<_, _>>() {
        client.warn(&format!(
            "services {other} and {one} build different images under the name {image}, so each `fizz up` builds \
             both; give each its own `image`"
        ));
    }
}

/// Removes the pins of those services that are deployed with the name already, so that they keep their images. Returns the
/// other services with an ambiguous name.
pub(crate) async fn keep_deployed_images<'a>(
    client: &Client,
    project: &Project,
    services: &[&'a ServiceSpec],
    pins: &mut BTreeMap<String, String>,
) -> Result<Vec<&'a ServiceSpec>, Error> {
    let mut ambiguous = services.to_vec();
    ambiguous.retain(|service| is_ambiguous(project, service));
    if ambiguous.is_empty() {
        return Ok(ambiguous);
    }

    for deployed in client.deployment(&project.name).await?.into_iter().flat_map(|it| it.services) {
        let is_same = |it: &&ServiceSpec| {
            it.name.as_str() == deployed.name && it.container.image == deployed.image
        };
        if let Some(index) = ambiguous.iter().position(is_same) {
            ambiguous.remove(index);
            pins.remove(&deployed.name);
        }
    }
    Ok(ambiguous)
}

/// The refusal to deploy a service with an ambiguous name without building it.
pub(crate) fn refusal(service: &ServiceSpec) -> Error {
    Error::Failed(format!(
        "the image {} may have been built for another service than {}\n  hint: give each service its own `image`, or leave \
         out --no-build",
        service.container.image, service.name
    ))
}
