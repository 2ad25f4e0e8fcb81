//! Builds the images of services.
//!
//! A node's engine builds an image, or `docker buildx` on this machine does. In a cluster the image is then shared, so
//! that all nodes can pull it.

use std::collections::{BTreeMap, VecDeque};

use fizz_model::spec::ServiceSpec;
use fizz_wire::BuildSecrets;
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::{
    build_context::ADDED_DOCKERFILE_PATH,
    build_request::{BuildFlags, BuildPlan, plan_build},
    build_secrets::{self, BuildSecret},
    build_sources::{current_name, has_service_context, producer, used_images},
    buildx::{self, Builder},
    credentials,
    event::{ImageEvent, OnImageEvent},
    image_catalog::{ImageCatalog, is_shared},
    node_images::find_image,
    proxies::DockerProxies,
    source_builds,
};
use crate::{
    api::Client,
    error::{Error, problem_text},
    project::Project,
};

/// The values with which `DOCKER_BUILDKIT` selects the classic builder.
const FALSE: [&str; 6] = ["0", "f", "F", "false", "False", "FALSE"];

/// How many lines of a failed build's output are reported.
const OUTPUT_LINES_MAX: usize = 200;

/// Builds the images of services, each after those that it is built on, and returns the image ids by service. Services
/// with the same image name and the same `build:` share one build.
pub async fn build_all(
    client: &Client,
    project: &Project,
    services: &[&ServiceSpec],
    flags: &BuildFlags,
    on_event: OnImageEvent<'_>,
) -> Result<BTreeMap<String, String>, Error> {
    build_all_boxed(client, project, services, flags, on_event).await
}

#[inline(never)]
fn build_all_boxed<'a>(
    client: &'a Client,
    project: &'a Project,
    services: &'a [&'a ServiceSpec],
    flags: &'a BuildFlags,
    on_event: OnImageEvent<'a>,
) -> BoxFuture<'a, Result<BTreeMap<String, String>, Error>> {
    Box::pin(async move {
        if services.is_empty() {
            return Ok(BTreeMap::new());
        }
        let catalog = ImageCatalog::read(client, &[]).await?;
        let mut builds = Builds {
            client,
            project,
            services,
            flags,
            on_event,
            catalog,
            waiting: vec![],
            finished: vec![],
        };
        for service in services {
            builds.build(service, None).await?;
        }
        let ids = services
            .iter()
            .filter_map(|it| Some((it.name.to_string(), builds.result_of(it)?.clone())));
        Ok(ids.collect())
    })
}

/// The builds of one command.
struct Builds<'a> {
    client: &'a Client,
    project: &'a Project,
    services: &'a [&'a ServiceSpec],
    flags: &'a BuildFlags,
    on_event: OnImageEvent<'a>,
    catalog: ImageCatalog,
    /// The services whose base images are being built.
    waiting: Vec<&'a str>,
    /// Each has the id of its image, or its reference in the cluster's image store if buildx built it.
    finished: Vec<(&'a ServiceSpec, String)>,
}

impl<'a> Builds<'a> {
    fn result_of(&self, service: &ServiceSpec) -> Option<&String> {
        let definition = |it: &ServiceSpec| self.project.build_of(it.name.as_str());
        self.finished
            .iter()
            .rfind(|(built, _)| {
                built.container.image == service.container.image
                    && definition(built) == definition(service)
            })
            .map(|(_, id)| id)
    }

    /// Builds the image of a service, unless that is done. `required` is the builder of a build that needs the image.
    async fn build(
        &mut self,
        service: &'a ServiceSpec,
        required: Option<Builder>,
    ) -> Result<(), Error> {
        let client = self.client;
        let project = self.project;
        let flags = self.flags;
        let on_event = self.on_event;
        let name = service.name.as_str();
        if self.result_of(service).is_some_and(|id| required.is_none() || is_shared(id)) {
            return Ok(());
        }
        if self.waiting.contains(&name) {
            let cycle = self.waiting.join(" -> ");
            return Err(Error::Failed(format!(
                "the images of {cycle} -> {name} are built on each other; change one `FROM`"
            )));
        }
        let definition = project
            .build_of(name)
            .ok_or_else(|| Error::Failed(format!("service {name} has no `build:`")))?;
        let mut plan = plan_build(service, definition, flags)?;
        plan.request.buildkit =
            !std::env::var("DOCKER_BUILDKIT").is_ok_and(|value| FALSE.contains(&value.as_str()));
        let builder = if project.is_source {
            require_no_buildx(client, service, definition)?;
            None
        } else {
            select_buildx(client, service, definition, &plan, flags).await?.or(required)
        };
        let images = used_images(project, definition, &plan);
        // buildx finds only the images of this machine's engine, so it builds those of the project, too.
        let for_bases = builder.filter(|builder| *builder == Builder::Engine);
        self.waiting.push(name);
        for base in images.iter().filter_map(|image| producer(project, image)) {
            if for_bases.is_some()
                || self.services.iter().any(|it| it.container.image == base.container.image)
            {
                Box::pin(self.build(base, for_bases)).await?;
            }
        }
        self.waiting.pop();
        let id = if let Some(builder) = builder {
            on_event(&service.container.image, ImageEvent::BuildxStarted);
            let reference = builder.build(client, project, definition, &plan, flags.quiet).await?;
            on_event(&service.container.image, ImageEvent::BuildDone);
            reference
        } else {
            plan.request.bases = self.cluster_images(images).await?;
            let secrets = build_secrets::of_build(project, definition)?;
            build_on_node(client, service, plan, secrets, flags, on_event).await?
        };
        self.finished.push((service, id));
        Ok(())
    }

    /// The references of those images that the building node must take from the cluster, by name. The old name of
    /// a renamed image refers to its new one.
    async fn cluster_images(&self, names: Vec<String>) -> Result<BTreeMap<String, String>, Error> {
        let mut references = BTreeMap::new();
        for written in names {
            let name = current_name(self.project, &written).to_owned();
            if name != written {
                references.insert(written, name.clone());
            }
            let reference =
                match producer(self.project, &name).and_then(|service| self.result_of(service)) {
                    Some(id) => Some(id.clone()).filter(|id| is_shared(id)),
                    None if !self.catalog.has(&name) => None,
                    None if self.flags.node.is_some() => self.catalog.newer_than(&name, None),
                    None => self
                        .catalog
                        .newer_than(&name, find_image(self.client, &name).await?.as_ref()),
                };
            references.extend(reference.map(|reference| (name, reference)));
        }
        Ok(references)
    }
}

/// Fails if the build of a source needs `docker buildx`, which no source has.
fn require_no_buildx(
    client: &Client,
    service: &ServiceSpec,
    definition: &Value,
) -> Result<(), Error> {
    match buildx::key_requiring_buildx(definition, service.container.platform.is_some()) {
        Some(key @ buildx::CACHE_KEY) => client.warn(&source_builds::unusable_key(service, key)),
        Some(key) => return Err(Error::Failed(source_builds::unusable_key(service, key))),
        None => {}
    }
    Ok(())
}

/// The builder of `docker buildx`, if a build needs it.
async fn select_buildx(
    client: &Client,
    service: &ServiceSpec,
    definition: &Value,
    plan: &BuildPlan,
    flags: &BuildFlags,
) -> Result<Option<Builder>, Error> {
    let has_platform = service.container.platform.is_some();
    let Some(key) = buildx::key_requiring_buildx(definition, has_platform) else {
        let is_for_secrets = BuildSecret::all_of(definition).next().is_some()
            && flags.node.is_none()
            && !build_secrets::node_accepts(client, &plan.request).await?;
        // Without buildx, the node either builds the image after all, or says why it can't.
        return Ok(if is_for_secrets { Builder::find(definition).await } else { None });
    };
    let why = match flags.node {
        Some(_) => "which builds on this machine; omit `--on`",
        None => match Builder::find(definition).await {
            Some(Builder::Standalone) if has_service_context(definition) => {
                "with the builder inside Docker's engine for a `service:` context; add `--builder default`, or run `docker buildx use default`"
            }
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
    plan: BuildPlan,
    secrets: Option<BuildSecrets>,
    flags: &BuildFlags,
    on_event: OnImageEvent<'_>,
) -> Result<String, Error> {
    let node = flags.node.as_deref();
    let has_secrets = secrets.is_some();
    if has_secrets {
        build_secrets::require_release(client, node).await?;
    }
    let context = plan.open_context()?;
    let mut request = plan.request;
    request.dockerfile = Some(match &context.added_dockerfile {
        Some(_) => ADDED_DOCKERFILE_PATH.to_owned(),
        None => context.dockerfile.clone(),
    });
    if let Some(proxies) = DockerProxies::read(client) {
        proxies.add_to_build_args(&mut request.args);
    }

    let image = service.container.image.as_str();
    on_event(image, ImageEvent::BuildStarted);
    let (credentials, warnings) = credentials::collect_all().await?;
    for warning in warnings {
        client.warn(&warning);
    }
    let context = context.stream(secrets)?;
    let mut lines = client.build_image(node, &request, context, has_secrets, &credentials).await?;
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
        // The pull of a base image reports its progress many times for each layer.
        if step.layer.is_some() && step.current_bytes.is_some_and(|bytes| bytes > 0) {
            continue;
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
