//! Builds the images of services.
//!
//! A node's engine (its container runtime) builds an image, or `docker buildx` on this machine does. In a cluster the
//! image is then *shared*: copied to the cluster's own image store, from which all nodes can pull it.

use std::{
    collections::{BTreeMap, VecDeque},
    path::Path,
};

use fizz_model::spec::ServiceSpec;
use fizz_wire::Progress;
use serde_json::Value;

use super::{
    build_context::{ADDED_DOCKERFILE_PATH, BuildContext},
    build_request::{BuildFlags, BuildPlan, plan_build},
    buildx::{self, Builder},
    credentials,
    event::{ImageEvent, OnImageEvent},
};
use crate::{
    api::{Client, Lines, Route},
    error::{Error, problem_text},
    project::Project,
};

/// How many lines of a failed build's output are reported.
const OUTPUT_LINES_MAX: usize = 200;

/// Builds the images of services, and returns the image ids by service. Services with the same image name and the same
/// `build:` share one build.
pub async fn build_all(
    client: &Client,
    project: &Project,
    services: &[&ServiceSpec],
    flags: &BuildFlags,
    on_event: OnImageEvent<'_>,
) -> Result<BTreeMap<String, String>, Error> {
    let mut builds: Vec<(&str, Option<&Value>, String)> = vec![];
    let mut ids = BTreeMap::new();
    for service in services {
        let image = service.container.image.as_str();
        let definition = project.build_of(service.name.as_str());
        let finished = builds.iter().find(|build| build.0 == image && build.1 == definition);
        let id = match finished {
            Some((_, _, id)) => id.clone(),
            None => build_service(client, project, service, flags, on_event).await?,
        };
        builds.push((image, definition, id.clone()));
        ids.insert(service.name.to_string(), id);
    }
    Ok(ids)
}

/// Builds the image of a service. Returns its id, or its reference in the cluster's image store if buildx built it.
async fn build_service(
    client: &Client,
    project: &Project,
    service: &ServiceSpec,
    flags: &BuildFlags,
    on_event: OnImageEvent<'_>,
) -> Result<String, Error> {
    let Some(definition) = project.build_of(service.name.as_str()) else {
        return Err(Error::Failed(format!("service {} has no `build:`", service.name)));
    };
    let plan = plan_build(service, definition, flags)?;
    let Some(builder) = select_buildx(client, service, definition, flags).await? else {
        return build_on_node(client, service, plan, flags, on_event).await;
    };
    on_event(&service.container.image, ImageEvent::BuildxStarted);
    let reference = builder.build(client, project, definition, &plan, flags.quiet).await?;
    on_event(&service.container.image, ImageEvent::BuildDone);
    Ok(reference)
}

/// The builder of `docker buildx`, if a build needs it.
async fn select_buildx(
    client: &Client,
    service: &ServiceSpec,
    definition: &Value,
    flags: &BuildFlags,
) -> Result<Option<Builder>, Error> {
    let has_platform = service.container.platform.is_some();
    let Some(key) = buildx::key_requiring_buildx(definition, has_platform) else { return Ok(None) };
    let why = match flags.node {
        Some(_) => "which builds on this machine; omit `--on`",
        None => match Builder::find().await {
            Some(builder) => return Ok(Some(builder)),
            None => {
                "but `docker buildx inspect` fails on this machine; install Docker with the buildx plugin"
            }
        },
    };
    let message = format!("services.{}.build.{key} needs buildx, {why}", service.name);
    if key != buildx::CACHE_KEY {
        return Err(Error::Failed(message));
    }
    client.warn(&format!("{message}; building without exporting the cache"));
    Ok(None)
}

/// Has a node's engine build an image, and returns its id.
async fn build_on_node(
    client: &Client,
    service: &ServiceSpec,
    BuildPlan { mut request, context, dockerfile, .. }: BuildPlan,
    flags: &BuildFlags,
    on_event: OnImageEvent<'_>,
) -> Result<String, Error> {
    let context = BuildContext::open(Path::new(&context), &dockerfile)?;
    request.dockerfile = Some(match &context.added_dockerfile {
        Some(_) => ADDED_DOCKERFILE_PATH.to_owned(),
        None => context.dockerfile.clone(),
    });
    request.buildkit = context.needs_buildkit;
    let json = serde_json::to_string(&request).map_err(|error| Error::Failed(error.to_string()))?;
    let route = match &flags.node {
        Some(node) => Route::new(&["nodes", node, "images", "build"]),
        None => Route::new(&["images", "build"]),
    };
    let route = route.with_param("request", json);
    let image = service.container.image.as_str();
    on_event(image, ImageEvent::BuildStarted);
    let (credentials, warnings) = credentials::collect_all().await?;
    for warning in warnings {
        client.warn(&warning);
    }
    let response = client.build(&route, context.stream()?, &credentials).await?;
    let mut lines = Lines::<Progress>::new(response);
    let mut output_lines = VecDeque::new();
    while let Some(step) = lines.next().await? {
        if let Some(error) = step.error {
            on_event(image, ImageEvent::BuildFailed(&output_lines));
            return Err(Error::Failed(format!(
                "service {}: {}",
                service.name,
                problem_text(&error)
            )));
        }
        if let Some(id) = step.image {
            on_event(image, ImageEvent::BuildDone);
            return Ok(id);
        }
        for line in step.status.lines().filter(|line| !line.trim().is_empty()) {
            on_event(image, ImageEvent::BuildOutput { service: service.name.as_str(), line });
            if output_lines.len() == OUTPUT_LINES_MAX {
                output_lines.pop_front();
            }
            output_lines.push_back(line.to_owned());
        }
    }
    Err(Error::Failed(format!(
        "service {}: the build was interrupted; check the daemon's log",
        service.name
    )))
}
